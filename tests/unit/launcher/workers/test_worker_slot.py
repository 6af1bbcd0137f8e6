"""What a worker slot does when its process cannot be started again, and what the log says then."""

from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.launcher.workers.local_worker_supervisor import WorkerSupervisor
from balancer.launcher.workers.slot_states import SlotState
from balancer.process.event_loop import Loop
from tests.unit.launcher.workers.slots import Log, new_context, new_slot


def with_workers(number: int) -> Config:
    return Config(pools=(PoolConfig(name="a", handler="m:a", workers=number),))


def test_a_busy_process_is_not_replaced_while_the_cluster_stops(loop: Loop, log: Log) -> None:
    supervisor = WorkerSupervisor(new_context(loop, log, with_workers(1)))
    (slot,) = supervisor
    busy = slot.processes.current = cast(Any, Mock(pid=7))
    replaced: list[str] = []
    slot.replace = lambda handler, why: replaced.append(why)  # type: ignore[method-assign]
    slot.replace_busy(busy, "r-1")
    supervisor.stop()
    slot.replace_busy(busy, "r-2")
    assert replaced == ["7 was busy for long with request r-1"]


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
    process = slot.processes.current = Mock(**state, **{"end.exits_for_replacement": False})
    slot.on_ready(process)
    process.on_in_rotation.assert_not_called()
    assert (slot.status_note, log.lines) == ("starting", [])


def test_no_process_is_started_after_everything_was_killed(loop: Loop, log: Log) -> None:
    slot = new_slot(loop, log, Config())
    slot.start()
    slot.kill()
    assert slot.restart_at is None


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
    assert sent == (
        [{"op": "removed", "slot": "a-1", "keeps_trying": False}] if was_drained else []
    )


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
