"""A handler that leaves an event loop running, as Playwright's sync API does."""

import signal
import subprocess

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.ports import free_address
from tests.support.waiting import PATIENCE_S

AT_IMPORT = """
import asyncio

asyncio._set_running_loop(asyncio.new_event_loop())

def title(page):
    return page.title()

def site(environ, start_response): ...

class Stops:
    def setup(self):
        asyncio._set_running_loop(None)

    def __call__(self, page):
        return page.title()
"""
IN_SETUP = """
import asyncio

class Pages:
    def setup(self):
        asyncio._set_running_loop(asyncio.new_event_loop())

    def __call__(self, page):
        return page.title()
"""
LANES = ("--concurrency", "4")
ADVICE = "Use the library's async API instead. If none of your code is async"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "at_import.py").write_text(AT_IMPORT)
    (tmp_path / "in_setup.py").write_text(IN_SETUP)
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    "arguments",
    [
        "at_import:title -w 1",
        "--app at_import:site -w 1",
        "in_setup:Pages -w 1 --preload",
        "worker in_setup:Pages",
        "check at_import:title",
        "check at_import:title --preload",
    ],
)
def test_the_error_names_the_loop_and_the_fix(arguments):
    command = run_cluster_command(*arguments.split(), *LANES, "--bind", free_address())
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    output = done.stdout + done.stderr
    assert done.returncode == 2, output
    assert "has left an event loop running" in output
    assert ADVICE in output
    assert "Traceback" not in output


@pytest.mark.parametrize(
    "arguments",
    [
        pytest.param(("at_import:title",), id="the advice"),
        pytest.param(("at_import:Stops", *LANES), id="setup stops the loop"),
    ],
)
def test_a_worker_without_the_conflict_is_checked_started_and_reloaded(project, arguments):
    assert command_here("check", *arguments).returncode == 0
    cluster = LaunchedCluster(*arguments, "-w", "1", *LONG_TIMEOUTS, cwd=project)
    with cluster, asker(cluster.address) as client:
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reloaded:")
        assert client.ask("home").body == "Home"
