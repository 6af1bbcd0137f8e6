"""When a slot starts its next process after a failure, and what the log says then."""

from balancer.config.cluster import Config
from balancer.process.event_loop import Loop
from balancer.process.restart_policy import FAILED_STARTS_MAX
from tests.unit.launcher.workers.slots import Log, new_slot


def test_a_failed_start_is_repeated_later(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    slot.start()
    assert slot.restart_at is not None
    assert log.lines == ["no process for it (Cannot allocate memory); restarting in 0.1 s"]


def test_a_slot_is_never_given_up_and_does_not_flood_the_log(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    for _ in range(4 * FAILED_STARTS_MAX):
        slot.start()
    assert slot.restart_at is not None
    assert len(log.lines) == FAILED_STARTS_MAX


def test_a_replacement_cancels_the_restart_that_would_start_a_second_process(
    loop: Loop, log: Log
) -> None:
    slot = new_slot(loop, log, Config())
    slot.start()
    slot.replace("m:a", "reload")
    assert slot.restart_at is None


def test_the_log_names_the_option_that_forbids_a_restart(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config(restart=False))
    slot.start()
    assert slot.restart_at is None
    assert log.lines[-1].endswith("not restarted (--no-restart): 'ready a-1' starts a new process")
