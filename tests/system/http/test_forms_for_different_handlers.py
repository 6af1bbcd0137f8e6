"""A form goes to a path whose handlers have different signatures."""

from tests.support.web.gateway import gateway

JOBS = """
def by_number(number: int): return number
def by_name(name: str): return name
"""
POOL = '[[pool]]\nname = "{0}"\nhandler = "jobs:{0}"\nworkers = 1\nroutes = ["find"]\nweight = 1\n'


def test_the_log_warns_that_the_form_is_not_converted(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    (tmp_path / "cluster.toml").write_text(POOL.format("by_number") + POOL.format("by_name"))
    with gateway("--config", "cluster.toml", cwd=tmp_path) as api:
        api.post("/find", b"number=7", content_type="application/x-www-form-urlencoded")
        api.cluster.wait_for_log("different signatures")
