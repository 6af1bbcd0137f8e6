"""An HTTP request waits for the workers of a starting pool as any other request does."""

from contextlib import closing, suppress

import httpx

from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_port
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S, wait_until

CONFIG = """
[[pool]]
handler = "tests.system.http.form_handlers:Late"
workers = 1
routes = ["model/large", "alone"]

[[pool]]
handler = "fallback:size"
workers = 1
routes = ["model/*"]
"""


def test_a_fallback_pool_and_queue_timeout_apply_while_a_pool_starts(tmp_path):
    (tmp_path / "pools.toml").write_text(CONFIG)
    (tmp_path / "fallback.py").write_text("def size(data: bytes): return len(data)")
    host = f"127.0.0.1:{free_port()}"
    arguments = ("--config", "pools.toml", "--http", host, "--queue-timeout", "200ms")
    cluster = LaunchedCluster(*arguments, cwd=tmp_path, env={"PYTHONPATH": python_path(PROJECT)})
    cluster.start()
    client = httpx.Client(base_url=f"http://{host}", trust_env=False, timeout=PATIENCE_S)

    def fallback_answers():
        with suppress(httpx.ConnectError):
            return client.post("/model/large", content=b"123").json() == 3

    with closing(cluster), client:
        wait_until(fallback_answers)
        refused = client.post("/alone", content=b"123", headers={"X-Timeout": "600s"})
        (tmp_path / "release").touch()
        assert (refused.status_code, refused.json()["may_have_run"]) == (503, False)
