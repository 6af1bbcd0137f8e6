"""uWSGI can end the workers of an application that creates a cluster at its import."""

import os
import signal
import socket
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.http import HttpClient
from tests.support.processes import is_alive, process_tree, running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

pytestmark = pytest.mark.clients_in_frameworks


@contextmanager
def uwsgi(*options):
    """Run uWSGI with one worker. Yield its master, and a function that makes a request."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        http = HttpClient(listener.getsockname()[1])

        def ask():
            answer = http.get("/").json
            assert answer["result"] == 42
            return answer

        command = [Path(sys.executable).with_name("uwsgi"), "--master", "--die-on-term", *options]
        command += ["--http-socket", f"fd://{listener.fileno()}", "--need-app"]
        command += ["--module", f"{__package__}.cluster_app", "--virtualenv", sys.prefix]
        command += ["--py-sys-executable", sys.executable]
        # After this time, uWSGI would kill a worker that does not exit.
        command += ["--worker-reload-mercy", str(int(NEVER_S))]
        with running(command, start_new_session=True, pass_fds=[listener.fileno()]) as master:
            try:
                yield master, ask
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(master.pid, signal.SIGKILL)


def test_a_stop_ends_the_workers_and_the_cluster():
    with uwsgi() as (master, ask):
        ask()
        processes = process_tree(master.pid)
        master.terminate()
        assert master.wait(PATIENCE_S) == 0
        wait_until(lambda: not any(map(is_alive, processes)), what="the end of all processes")


def test_a_reload_replaces_the_workers_and_the_cluster():
    with uwsgi() as (master, ask):
        before = ask()
        processes = process_tree(master.pid) - {master.pid}
        master.send_signal(signal.SIGHUP)
        wait_until(lambda: not any(map(is_alive, processes)), what="the end of the old processes")
        assert ask()["pid"] != before["pid"]


def test_max_requests_replaces_a_worker_and_keeps_the_cluster():
    with uwsgi("--max-requests", "1", "--min-worker-lifetime", "0") as (_, ask):
        answers = [ask() for _ in range(3)]
    assert len({answer["pid"] for answer in answers}) == 3
    assert len({answer["cluster"] for answer in answers}) == 1
