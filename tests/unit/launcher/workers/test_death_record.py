"""What becomes of a slot whose process has ended, and what is known of its death."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from balancer.launcher.workers.death_record import DeathRecord
from balancer.launcher.workers.process_end import Ending, Kill, explain_end
from balancer.launcher.workers.worker_process import Boot, WorkerProcess
from balancer.system.process.restart_policy import FAILED_STARTS_MAX, RestartCause
from tests.support.launcher.machine import Machine

NOW = 1000.0
OF_A_QUICK_DEATH_S = pytest.approx(0.1, rel=0.2)


def process(booted_at: float | None = NOW - 3600, **ending: Any) -> WorkerProcess:
    """One that served for an hour and was then killed while it held nothing."""
    end = Ending(**{"died_at": NOW} | ending)
    ended = SimpleNamespace(cause="killed by SIGKILL", boot=Boot(booted_at), end=end)
    ended.explanation = explain_end(end, -9, has_booted=booted_at is not None)
    ended.has_failed_to_start = booted_at is None
    return cast(WorkerProcess, ended)


def ended(record: DeathRecord, **fields: Any) -> float:
    record.record_death(process(**fields))
    return record.delay_s()


def test_a_new_record_has_no_restarts_cause_or_stack() -> None:
    fresh = DeathRecord(Machine())
    assert (fresh.restarts, fresh.last_death, fresh.stack) == (0, "", "")


def test_a_worker_that_served_for_long_is_restarted_at_once() -> None:
    record = DeathRecord(Machine())
    assert [ended(record) for _ in range(3)] == [0.0] * 3


def test_an_early_death_delays_the_restart_unless_the_worker_held_a_request() -> None:
    record = DeathRecord(Machine())
    assert ended(record, booted_at=NOW - 0.1, held_request="7f-1") == 0.0
    assert ended(record, booted_at=NOW - 0.1) == OF_A_QUICK_DEATH_S


def test_a_worker_killed_by_command_is_restarted_at_once_however_young() -> None:
    record = DeathRecord(Machine())
    for _ in range(2 * FAILED_STARTS_MAX):
        assert ended(record, order=Kill(RestartCause.BY_HAND, "by hand"), booted_at=None) == 0.0


def test_a_worker_that_was_due_for_recycling_is_restarted_at_once() -> None:
    record = DeathRecord(Machine())
    assert ended(record, recycle_reason="served 1 requests", booted_at=NOW - 0.1) == 0.0


def test_a_slot_is_down_since_the_death_of_its_last_ready_process() -> None:
    record = DeathRecord(Machine())
    ended(record)
    ended(record, booted_at=None, died_at=NOW + 5)
    assert record.down_since == NOW


def test_a_failure_to_spawn_counts_as_a_failed_start() -> None:
    record = DeathRecord(Machine())
    assert ended(record, held_request="7f-1") == 0.0
    delays_s = []
    for _ in range(FAILED_STARTS_MAX):
        record.record_start_error("no process could be created (Cannot allocate memory)")
        delays_s.append(record.delay_s())
    assert delays_s[0] == OF_A_QUICK_DEATH_S
    assert record.policy.failed_starts == FAILED_STARTS_MAX
    assert record.last_death == "no process could be created (Cannot allocate memory)"
    assert record.restart_cause is RestartCause.STARTUP


def test_the_restart_delays_of_slots_that_died_together_differ() -> None:
    delays_s = [ended(DeathRecord(Machine()), booted_at=None) for _ in range(20)]
    assert min(delays_s) < 0.1 < max(delays_s)


def test_forgetting_failures_resets_the_backoff() -> None:
    record = DeathRecord(Machine())
    for _ in range(FAILED_STARTS_MAX - 1):
        ended(record, booted_at=None)
    record.forget_failures()
    assert ended(record, booted_at=None) == OF_A_QUICK_DEATH_S


def test_the_cause_of_a_death_is_the_kill_reason_or_else_the_exit_cause() -> None:
    record = DeathRecord(Machine())
    record.record_death(process())
    assert (record.last_death, record.died_at) == ("killed by SIGKILL", NOW)
    assert (record.restart_cause, record.stack) == (RestartCause.SIGNAL, "")
    hung = process(order=Kill(RestartCause.HUNG, "hung on request 7f-1"), stack=["one", "  two"])
    record.record_death(hung)
    assert (record.last_death, record.restart_cause) == (
        "hung on request 7f-1",
        RestartCause.HUNG,
    )
    assert record.stack == "one\n  two"
