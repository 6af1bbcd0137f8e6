"""What the log says when a worker's process is ready, is replaced or dies."""

from unittest.mock import Mock

import pytest

from balancer.launcher.workers import worker_log
from balancer.launcher.workers.process_end import Ending, Kill, explain_end
from balancer.launcher.workers.worker_log import WorkerLog
from balancer.launcher.workers.worker_process import Boot
from balancer.system.process.restart_policy import RestartCause


class Log:
    """Keeps the text of each line."""

    def __init__(self):
        self.lines = []

    def write(self, source, text, level, **fields):
        self.lines.append(text)


@pytest.fixture
def log():
    return Log()


def process(**ending):
    end = Ending(died_at=12.0, **ending)
    why = explain_end(end, -9, has_booted=True)
    return Mock(
        pid=7, started_at=10.0, cause="killed by SIGKILL", boot=Boot(), end=end, explanation=why
    )


def test_a_ready_process_is_told_from_a_restarted_and_a_replacing_one(log, monkeypatch):
    monkeypatch.setattr(worker_log, "time", Mock(monotonic=lambda: 10.25))
    writer = WorkerLog("a-1", log)
    writer.write_ready(process(), Mock(restarts=0), was_in_rotation=False)
    writer.write_ready(process(), Mock(restarts=1, down_since=9.0), was_in_rotation=False)
    writer.write_ready(process(), Mock(), was_in_rotation=True)
    writer.write_replaced(process(), Mock(pid=6), "asked for")
    assert log.lines == [
        "ready after 250 ms (pid 7)",
        "back after 1250 ms (pid 7)",
        "reconnected to the balancer (pid 7)",
        "replaced after 250 ms (pid 7, old pid 6): asked for",
    ]


@pytest.mark.parametrize(
    ("ending", "detail"),
    [
        ({}, ""),
        ({"held_request": "7f-1"}, " while it held request 7f-1"),
        ({"held_request": "7f-1", "order": Kill(RestartCause.MEMORY, "too large")}, ": too large"),
    ],
)
def test_a_death_names_its_cause_and_the_next_step(log, ending, detail):
    WorkerLog("a-1", log).write_death(process(**ending), "restarting")
    assert log.lines == [f"killed by SIGKILL after 2.0 s (pid 7){detail}; restarting"]
