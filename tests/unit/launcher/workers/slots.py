"""A worker slot with made-up processes."""

from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

from balancer.config.cluster import Config
from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.slot_processes import SlotIdentity
from balancer.launcher.workers.slot_states import SlotState
from balancer.launcher.workers.worker_slot import WorkerSlot
from balancer.process.child_process import NoProcess
from balancer.process.event_loop import Loop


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
