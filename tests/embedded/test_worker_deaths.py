"""The log says how a worker has died, in whatever order its records come."""

from itertools import permutations
from typing import Any

import pytest

from balancer.embedded import call_runner
from balancer.embedded.worker_deaths import WorkerDeaths
from balancer.wire.reply import Try

ATTEMPT = Try("executor-1", "died", 4.8)
LOST = {"event": "try_failed", "request": "a-1", "worker": "executor-1", "why": "died", "ms": 4.8}
DIED = {
    "event": "died",
    "request": "a-1",
    "worker": "executor-1",
    "pid": 100,
    "cause": "killed by SIGSEGV",
    "text": "killed by SIGSEGV after 1.3 s",
}
CRASH = [
    "Fatal Python error: Segmentation fault",
    "",
    "Thread 0x1 (most recent call first):",
    '  File "threading.py", line 1 in run',
    "",
    "Current thread 0x2 (most recent call first):",
    '  File "jobs.py", line 3 in resize',
    f'  File "{call_runner.__file__}", line 50 in __call__',
]


def output(line: str, pid: int = 100) -> dict[str, Any]:
    return {"output": True, "source": "executor-1", "pid": pid, "text": f"| {line}"}


@pytest.mark.parametrize("records", [*permutations([LOST, DIED])])
def test_it_is_found_as_soon_as_both_records_are_there(records: tuple[dict[str, Any], ...]) -> None:
    news = []
    deaths = WorkerDeaths(lambda: news.append(deaths.find(ATTEMPT)))
    assert all(deaths.on_record(output(line)) for line in CRASH)
    for record in records:
        deaths.on_record({**record})
    assert news[0] is None
    assert news[1] == ("was killed by SIGSEGV", '  File "jobs.py", line 3 in resize')


def test_a_later_try_that_looks_the_same_has_a_death_of_its_own() -> None:
    deaths = WorkerDeaths(lambda: None)
    for record in (LOST, DIED):
        deaths.on_record({**record})
    assert deaths.find(ATTEMPT)
    assert deaths.find(ATTEMPT) is None
    for record in (LOST, {**DIED, "cause": "exited with code 3"}):
        deaths.on_record({**record, "request": "a-2"})
    assert deaths.find(ATTEMPT) == ("exited with code 3", "")


@pytest.mark.parametrize("records", [*permutations([{**LOST, "why": "undelivered"}, DIED])])
def test_a_worker_that_had_not_read_the_call_does_not_explain_its_crash(
    records: tuple[dict[str, Any], ...],
) -> None:
    deaths = WorkerDeaths(lambda: None)
    for record in (*records, LOST):
        deaths.on_record({**record})
    assert deaths.find(ATTEMPT) is None
    deaths.on_record({**DIED, "cause": "exited with code 3"})
    assert deaths.find(ATTEMPT) == ("exited with code 3", "")


def test_the_stack_of_an_idle_worker_stays_in_the_log() -> None:
    deaths = WorkerDeaths(lambda: None)
    for line in CRASH:
        deaths.on_record(output(line))
    died = {**DIED, "request": None}
    assert not deaths.on_record(died)
    assert "in resize" in died["text"]


def test_other_output_is_passed_on() -> None:
    deaths = WorkerDeaths(lambda: None)
    assert not deaths.on_record(output("hello"))
    assert deaths.on_record(output(CRASH[0]))
    assert not deaths.on_record({"output": True, "source": "balancer", "text": f"| {CRASH[0]}"})
    assert not deaths.on_record(output("hello from its successor", pid=101))


@pytest.mark.parametrize("event", ["ready", "replaced"])
def test_a_worker_that_crashes_before_it_is_reported_ready_keeps_its_stack(event: str) -> None:
    deaths = WorkerDeaths(lambda: None)
    for record in (*map(output, CRASH), {"event": event, "worker": "executor-1"}, LOST, DIED):
        deaths.on_record({**record})
    assert "in resize" in deaths.find(ATTEMPT).stack


def test_a_worker_that_got_no_process_stays_in_the_log() -> None:
    died = {"event": "died", "worker": "executor-1", "text": "no process for it"}
    assert not WorkerDeaths(lambda: None).on_record(died)
