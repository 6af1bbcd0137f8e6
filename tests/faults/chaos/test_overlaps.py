"""Two runs of one request at the same time are found, even if neither has an end."""

import os
import signal
import subprocess
import sys

import pytest

from tests.faults.chaos.allowed_failures import CUT_ALL, CUT_PROXIED
from tests.faults.chaos.history_builder import START, HistoryBuilder
from tests.faults.chaos.overlaps import (
    NO_SUPERVISOR,
    RequestLocks,
    Sighting,
    load_sightings,
    overlaps,
)
from tests.support.processes import PROJECT

HOLD = """
import sys
from tests.faults.chaos.overlaps import RequestLocks
locks = RequestLocks(sys.argv[1])
with locks.held("ended"):
    pass
with locks.held("a"):
    print(flush=True)
    sys.stdin.read()
"""


def excuses(history: HistoryBuilder, *sightings: Sighting) -> list[str | None]:
    return [one.excuse for one in overlaps(history.history, sightings)]


def two_runs(end: float | None = 0.6, worker: str = "8.1", **operation) -> HistoryBuilder:
    """The first run is in process 7. The second lasts from 0.5 s to 0.7 s."""
    history = HistoryBuilder()
    history.asked(**operation)
    history.ran(begin=0.5, end=0.7, worker=worker, attempt=2)
    history.ran(begin=0.1, end=end, worker="7.1")
    return history


@pytest.mark.parametrize(("end", "found"), [(0.49, []), (0.51, [None])])
def test_a_run_that_begins_before_the_end_of_another_is_found(end, found) -> None:
    assert excuses(two_runs(end)) == found


@pytest.mark.parametrize(
    ("op", "pid", "at", "found"),
    [("a", 7, 0.51, [None]), ("a", 7, 0.49, []), ("b", 7, 0.51, []), ("a", 9, 0.51, [])],
)
def test_a_run_without_an_end_lasts_until_it_was_last_seen(op, pid, at, found) -> None:
    assert excuses(two_runs(None), Sighting(op, pid, START + at)) == found


@pytest.mark.parametrize(("end", "found"), [(None, [None]), (0.4, [])])
def test_a_run_without_an_end_lasts_as_long_as_its_process(end, found) -> None:
    assert excuses(two_runs(end, worker="7.1")) == found


@pytest.mark.parametrize("fault", sorted(CUT_ALL | CUT_PROXIED))
def test_a_fault_that_makes_the_client_send_again_is_no_excuse(fault) -> None:
    history = two_runs(via_proxy=True)
    history.broke(fault, 0.3, 0.4)
    assert excuses(history) == [None]


def test_a_frozen_worker_is_no_excuse() -> None:
    history = two_runs()
    history.froze(7, 0.2, 0.9)
    assert excuses(history) == [None]


def test_a_worker_without_a_supervisor_is_an_excuse() -> None:
    history = two_runs()
    history.history.runs["7.1/1"].is_by_hand = True
    assert excuses(history) == [NO_SUPERVISOR]


@pytest.mark.skipif(sys.platform != "linux", reason="chaos runs only on Linux")
def test_a_frozen_run_is_seen_until_its_process_has_ended(tmp_path) -> None:
    runs = tmp_path / "runs"
    locks = RequestLocks(runs)
    command = [sys.executable, "-c", HOLD, runs]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=PROJECT, **pipes) as other:
        try:
            assert other.stdout.readline()
            os.kill(other.pid, signal.SIGSTOP)
            with locks.held("a"), locks.held("b"), locks.held("ended"):
                pass
        finally:
            other.kill()
    with locks.held("a"):
        assert [(one.op, one.pid) for one in load_sightings(runs)] == [("a", other.pid)]
