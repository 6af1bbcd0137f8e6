"""After a reload to a handler of another name, no call runs a function that it has not named."""

from contextlib import contextmanager

import pytest

from balancer import Client
from balancer.errors import NoRoute
from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

JOBS = """
import os

def square(number):
    return number**2

def plain(number):
    return "plain"

class Cube:
    def setup(self):
        os.remove("ticket")  # only as many workers can start as the test allows

    def __call__(self, number):
        return number**3

class Powers:
    setup = Cube.setup

    def cube(self, number):
        return number**3
"""
OTHER_POOL = '[[pool]]\nhandler = "jobs:plain"\nworkers = 1\n'


@contextmanager
def squares(folder, others="", concurrency=1):
    """Yield a cluster's gateway, a client, and a function that reloads it to another handler."""

    def configure(handler):
        own = f'name = "math"\nhandler = "jobs:{handler}"\nworkers = 2\nconcurrency = {concurrency}'
        (folder / "cluster.toml").write_text(f"[[pool]]\n{own}\n{others}")

    def reload(handler):
        configure(handler)
        return command_here("reload", "--name", api.cluster.name).returncode

    (folder / "jobs.py").write_text(JOBS)
    configure("square")
    options = ["--config", "cluster.toml", *LONG_TIMEOUTS]
    with (
        gateway(*options, workers=2 + bool(others), cwd=folder) as api,
        Client(api.cluster.address, timeout=PATIENCE_S) as client,
    ):
        yield api, client, reload


@pytest.mark.parametrize("others", ["", OTHER_POOL], ids=["one pool", "two pools"])
def test_the_old_name_stays_if_no_new_worker_starts(tmp_path, others):
    with squares(tmp_path, others) as (api, client, reload):
        assert reload("Cube") == 1
        assert client.function("square")(3) == api.post("/square", 3).json == 9
        assert api.post("/Cube", 3).status == 404
        with pytest.raises(NoRoute):
            client.function("Cube")(3)


@pytest.mark.parametrize(
    ("handler", "name", "others", "concurrency"),
    [("Cube", "Cube", "", 1), ("Cube", "Cube", OTHER_POOL, 4), ("Powers", "cube", "", 1)],
    ids=["class", "lanes in one of two pools", "method"],
)
def test_only_new_workers_get_the_new_name(tmp_path, handler, name, others, concurrency):
    with squares(tmp_path, others, concurrency) as (api, client, reload):
        (tmp_path / "ticket").touch()
        assert reload(handler) == 1  # it stops at the second worker
        assert {*client.function(name).map([3] * 200)} == {27}
        assert api.post(f"/{name}", 3).json == 27
        assert api.post("/square", 3).status == 404
        assert reload("square") == 0
        assert {*client.function("square").map([3] * 200)} == {9}
        with pytest.raises(NoRoute):
            client.function(name)(3)


def test_a_worker_with_too_many_tasks_to_tell_gets_their_calls(tmp_path):
    tasks = (f"@task\ndef task_number_{n:04}(request):\n    return {n}\n" for n in range(300))
    (tmp_path / "many.py").write_text("from balancer import task\n" + "".join(tasks))
    with gateway("many", "-w", "1", *LONG_TIMEOUTS, workers=1, cwd=tmp_path) as api:
        assert api.post("/task_number_0299", 0).json == 299
