"""A stream that blocks the event loop delivers each part, and is closed when its client leaves."""

from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.servers import cluster
from tests.system.web_apps.blocking_app import STEPS

APP = "tests.system.web_apps.blocking_app:app"


@pytest.fixture(scope="module", params=[(), ("--concurrency", "4")], ids=["plain", "lanes"])
def server(request):
    with cluster(APP, *LONG_TIMEOUTS, *request.param, workers=1) as server:
        yield server


@contextmanager
def stream(server, path):
    with closing(HTTPConnection("127.0.0.1", server.port, timeout=PATIENCE_S)) as connection:
        connection.request("GET", path)
        with connection.getresponse() as response:
            yield response


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("awaits", [False, True])
@pytest.mark.parametrize("parts", [1, 3])
def test_the_parts_arrive_while_the_loop_is_blocked(server, tmp_path, parts, awaits):
    with stream(server, f"/progress?folder={tmp_path}&parts={parts}&awaits={awaits}") as response:
        for step in range(STEPS):
            assert [response.readline() for _ in range(parts)] == [b"%d\n" % step] * parts
            (tmp_path / str(step)).touch()
        assert response.read() == b""


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("path", ["/tokens", "/wrapped"])
def test_a_client_that_leaves_frees_the_lock_of_the_generator(server, path):
    for _ in range(2):
        with stream(server, path) as response:
            assert response.readline() == b"token\n"
        wait_until(lambda: server.get("/state").text == "free", what="the lock's release")
