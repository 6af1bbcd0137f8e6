"""A handler that leaves an event loop running works if gevent lets one loop run inside another."""

import signal

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here

pytestmark = pytest.mark.green_threads
HANDLER = """
from gevent import monkey

monkey.patch_all()
import asyncio

asyncio._set_running_loop(asyncio.new_event_loop())
asyncio.BaseEventLoop._check_running = lambda loop: None  # allow a loop inside a loop

def title(page):
    return page.title()
"""


def test_a_worker_with_nested_loops_is_checked_started_and_reloaded(tmp_path, monkeypatch):
    (tmp_path / "green.py").write_text(HANDLER)
    monkeypatch.chdir(tmp_path)
    arguments = ("green:title", "--concurrency", "4")
    assert command_here("check", *arguments).returncode == 0
    cluster = LaunchedCluster(*arguments, "-w", "1", *LONG_TIMEOUTS, cwd=tmp_path)
    with cluster, asker(cluster.address) as client:
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reloaded:")
        assert client.ask("home").body == "Home"
