"""Which process of a slot the balancer connects to, and which ones leave."""

from types import SimpleNamespace
from typing import Any

from balancer.launcher.workers.slot_processes import SlotIdentity, SlotProcesses
from balancer.launcher.workers.worker_process import BalancerLink, Ending, WorkerProcess


class Recorded:
    """A process that records what it is told."""

    def __init__(self, *, is_booted: bool = True, is_linked: bool = False) -> None:
        self.is_booted = is_booted
        self.link = BalancerLink(is_open=is_linked)
        self.end = Ending()
        self.told: list[Any] = []

    release = WorkerProcess.release

    def dial(self, incarnation: int, *, keeps_old_link: bool) -> None:
        self.link.is_open = True
        self.told.append((incarnation, "beside" if keeps_old_link else "alone"))

    def limit_start(self) -> None:
        self.told.append("expected")

    def stop(self) -> None:
        self.told.append("stop")


def slot(current: Recorded | None, successor: Recorded | None = None) -> SlotProcesses:
    processes = SlotProcesses(SlotIdentity("a-1", "a", 1, 0), SimpleNamespace(), SimpleNamespace())
    processes.current, processes.successor = current, successor
    return processes


def test_the_current_process_gets_no_link_while_its_successor_has_one() -> None:
    current, successor = Recorded(), Recorded()
    processes = slot(current, successor)
    processes.connect(successor)
    processes.connect(current)
    assert (successor.told, current.told) == ([(1, "beside"), "expected"], [])
    processes.successor = None
    processes.connect(current)
    assert current.told == [(2, "alone")]


def test_a_process_that_is_linked_or_not_ready_is_not_connected() -> None:
    linked, booting = Recorded(is_linked=True), Recorded(is_booted=False)
    slot(linked).connect(linked)
    slot(booting).connect(booting)
    assert linked.told == booting.told == []


def test_on_release_a_successor_is_stopped_and_the_current_process_may_finish() -> None:
    """The balancer releases the link of a current process, but forgets that of a successor."""
    current, successor = Recorded(is_linked=True), Recorded(is_linked=True)
    processes = slot(current, successor)
    processes.release_all()
    assert (current.told, successor.told) == ([], ["stop"])
    assert processes.leaving == [successor, current]
    assert processes.current is processes.successor is None


def test_a_new_balancer_gets_the_processes_that_stay() -> None:
    current, successor, old = Recorded(), Recorded(is_booted=False), Recorded(is_linked=True)
    processes = slot(current, successor)
    processes.leaving.append(old)
    processes.connect_new_balancer()
    assert current.told == [(1, "alone")]
    assert successor.told == []
    assert old.told == ["stop"]
