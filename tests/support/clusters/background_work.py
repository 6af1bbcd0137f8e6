"""Steps that check whether an idle worker stays for its background work."""

import re
from contextlib import contextmanager

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

PROGRAMS = "tests.support.handlers.background_programs"
RANGE = ("-w", "0..2", "--scale-down-after", "200ms")


class Notes:
    """The files of ``background_programs.py``."""

    def __init__(self, folder):
        self.folder = folder

    def read(self, file):
        path = self.folder / file
        return path.read_text().splitlines() if path.exists() else []

    def clear(self):
        for file in ("answers", "events", "gate"):
            (self.folder / file).unlink(missing_ok=True)

    def open_gate(self):
        (self.folder / "gate").touch()


@contextmanager
def without_workers(notes, *arguments):
    """Yield a cluster whose first worker has stopped, so that the notes are of one worker."""
    with LaunchedCluster(
        *LONG_TIMEOUTS, *RANGE, *arguments, env={"NOTES": str(notes.folder)}
    ) as cluster:
        try:
            pid = re.search(r"pid (\d+)", cluster.wait_for_log("ready after"))[1]
            wait_for_end(int(pid))
            notes.clear()
            yield cluster
        finally:
            notes.open_gate()
            print(notes.read("answers")[-3:])
        assert "Traceback" not in cluster.log()


@contextmanager
def application(notes, name, *options, module=PROGRAMS):
    port = free_port()
    arguments = ("--app", f"{module}:{name}", "--http", f"127.0.0.1:{port}")
    with without_workers(notes, *arguments, *options):
        yield HttpClient(port)


def wait_for_end(pid):
    wait_until(lambda: not is_alive(pid), what="the end of the worker")


def assert_stays_for(work, pid, notes):
    """The worker names the work when it is asked, again and again. After the work it stops."""

    def was_asked_twice():
        answers = notes.read("answers")
        assert "" not in answers
        return len(answers) >= 2

    wait_until(was_asked_twice, what="two questions")
    assert work in notes.read("answers")[-1]
    assert is_alive(pid)
    assert notes.read("events") == []
    notes.open_gate()
    wait_for_end(pid)
