"""What a worker slot does when its process cannot be started again, and what the log says then."""

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.local_worker_supervisor import WorkerSupervisor
from balancer.launcher.workers.slot_processes import SlotIdentity
from balancer.launcher.workers.slot_states import SlotState
from balancer.launcher.workers.worker_slot import WorkerSlot
from balancer.process.child_process import NoProcess
from balancer.process.event_loop import Loop
from balancer.process.restart_policy import FAILED_STARTS_MAX


class Log:
    """Keeps the text of each line."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def write(self, source: str, text: str, level: str, **fields: Any) -> None:
        self.lines.append(text)


class FullSystem:
    """A runtime directory on a system that has no process left."""

    def worker_endpoint(self, slot: int, process: int) -> str:
        raise NoProcess("no process for it (Cannot allocate memory)")


@pytest.fixture
def loop() -> Iterator[Loop]:
    loop = Loop()
    yield loop
    loop.close()


@pytest.fixture
def log() -> Log:
    return Log()


def new_context(loop: Loop, log: Log, config: Config) -> LauncherContext:
    context = SimpleNamespace(
        loop=loop,
        console=log,
        config=config,
        directory=FullSystem(),
        restore_directories=lambda: None,
        require_project=lambda: None,
        send_to_balancer=Mock(),
        endpoints=Mock(),
        log=Mock(),
    )
    return cast(LauncherContext, context)


def new_slot(loop: Loop, log: Log, config: Config) -> WorkerSlot:
    observer = SimpleNamespace(
        is_stopping=False,
        on_restart=lambda restart_cause: None,
        templates=None,
        on_failing=lambda slot, error: None,
        keeps_trying=lambda slot: True,
        on_not_replaced=lambda slot, trouble: None,
        on_settled=lambda slot: None,
        suggest_stop_first=lambda: None,
    )
    identity = SlotIdentity("a-1", "a", 1, 0)
    context = new_context(loop, log, config)
    return WorkerSlot(identity, "m:a", SlotState.SUPERVISED, context, observer, observer)


def with_workers(number: int) -> Config:
    return Config(pools=(PoolConfig(name="a", handler="m:a", workers=number),))


def test_a_failed_start_is_repeated_later(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    slot.start()
    assert slot.restart_at is not None
    assert log.lines == ["no process for it (Cannot allocate memory); restarting in 0.1 s"]


def test_a_busy_process_is_not_replaced_while_the_cluster_stops(loop: Loop, log: Log) -> None:
    supervisor = WorkerSupervisor(new_context(loop, log, with_workers(1)))
    (slot,) = supervisor
    busy = slot.processes.current = cast(Any, Mock(pid=7))
    replaced: list[str] = []
    slot.replace = lambda handler, why: replaced.append(why)  # type: ignore[method-assign]
    slot.replace_busy(busy, "r-1")
    supervisor.stop()
    slot.replace_busy(busy, "r-2")
    assert replaced == ["7 is still busy with request r-1"]


def test_without_a_successor_the_current_process_is_connected_again(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    current = slot.processes.current = cast(Any, SimpleNamespace())
    connected: list[object] = []
    slot.processes.connect = connected.append  # type: ignore[method-assign]
    slot.replace("m:a", "asked for")
    loop.turn()
    assert connected == [current]


@pytest.mark.parametrize(
    "ending", [{"is_alive": False}, {"end.is_stopping": True}, {"end.kill_reason": "hung"}], ids=str
)
def test_a_late_report_does_not_put_an_ending_process_into_rotation(
    loop: Loop, log: Log, ending: dict[str, Any]
) -> None:
    slot = new_slot(loop, log, Config())
    state = {"is_alive": True, "end.is_stopping": False, "end.kill_reason": ""} | ending
    process = slot.processes.current = Mock(**state)
    slot.on_ready(process)
    process.on_in_rotation.assert_not_called()
    assert (slot.status_note, log.lines) == ("starting", [])


def test_no_process_is_started_after_everything_was_killed(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    slot.start()
    slot.kill()
    assert slot.restart_at is None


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


def test_a_drained_and_retired_worker_returns_if_a_reload_lists_it_again(
    loop: Loop, log: Log
) -> None:
    context = new_context(loop, log, with_workers(2))
    supervisor = WorkerSupervisor(context)
    _, old = supervisor
    old.drain()
    old.retire()
    supervisor.rolling_restart.reload(is_new_config=True)
    loop.turn()
    assert supervisor.find("a-2") not in (None, old)


@pytest.mark.parametrize("was_drained", [False, True])
def test_a_new_balancer_is_told_to_remove_a_retired_worker_only_if_it_was_empty(
    loop: Loop, log: Log, was_drained: bool
) -> None:
    context = new_context(loop, log, with_workers(1))
    (slot,) = WorkerSupervisor(context)
    if was_drained:
        slot.drain()
    slot.retire()
    sent: list[Any] = []
    context.send_to_balancer = sent.append
    slot.on_balancer_started()
    assert sent == ([{"op": "removed", "slot": "a-1"}] if was_drained else [])


def test_the_state_cannot_be_assigned(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    with pytest.raises(AttributeError):
        slot.state = SlotState.FAILED  # type: ignore[misc]


def test_an_order_that_the_state_does_not_allow_raises_and_changes_nothing(
    loop: Loop, log: Log
) -> None:
    slot = new_slot(loop, log, Config())
    slot.retire()
    with pytest.raises(KeyError):
        slot.drain()
    assert (slot.state, slot.status_note) == (SlotState.RETIRED, "starting")
