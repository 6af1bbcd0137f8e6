"""A WSGI stream that a stop of the cluster ends is closed before its worker ends."""

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.web.servers import cluster

APP = """
import time

def app(environ, start_response):
    start_response("200 OK", [])
    try:
        while True:
            yield b"."
            time.sleep(0.05)
    finally:
        time.sleep(0.5)  # a worker that does not wait has ended by now
        open("closed", "w").close()
"""


@pytest.mark.parametrize("options", [[], ["--concurrency", "4"]])
def test_the_cleanup_of_a_stream_runs_at_a_stop(options, tmp_path):
    (tmp_path / "shop.py").write_text(APP)
    options = [*LONG_TIMEOUTS, "--drain-timeout", "100ms", *options]
    with cluster("shop:app", *options, workers=1, cwd=tmp_path) as server, server.connect() as link:
        link.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert link.recv(1)
        server.cluster.launcher.terminate()
        server.cluster.wait_for_log("cluster     stopped")
    assert (tmp_path / "closed").exists()
