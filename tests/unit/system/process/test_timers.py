"""Timers fire in order, not early, and not after they were cancelled."""

import time
from types import SimpleNamespace

import pytest

from balancer.system.process import event_loop
from balancer.system.process.event_loop import Loop, ResettableTimer
from tests.support.waiting import wait_until


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The loop's time. It passes only when the test changes ``now``."""
    clock = SimpleNamespace(now=time.monotonic(), monotonic=lambda: clock.now)
    monkeypatch.setattr(event_loop, "time", clock)
    return clock


def test_timers_come_in_the_order_of_their_dates(loop: Loop, clock: SimpleNamespace) -> None:
    heard: list[str] = []
    loop.after(0.03, lambda: heard.append("third"))
    loop.after(0.01, lambda: heard.append("first"))
    loop.after(0.01, lambda: heard.append("second"))
    clock.now += 1
    loop.turn()
    assert heard == ["first", "second", "third"]


def test_a_timer_is_not_early(loop: Loop) -> None:
    heard_at: list[float] = []
    set_at = time.monotonic()
    loop.after(0.05, lambda: heard_at.append(time.monotonic()))
    wait_until(lambda: heard_at, step=loop.turn)
    assert heard_at[0] - set_at >= 0.05


def test_a_cancelled_timer_does_not_fire(loop: Loop) -> None:
    heard: list[str] = []
    timer = loop.after(0.01, lambda: heard.append("cancelled"))
    timer.cancel()
    timer.cancel()
    loop.after(0.03, lambda: heard.append("the next"))
    wait_until(lambda: heard, step=loop.turn)
    assert heard == ["the next"]


def test_an_alarm_that_is_set_again_runs_only_the_last_callback(loop: Loop) -> None:
    calls: list[str] = []
    alarm = ResettableTimer(loop)
    assert alarm.due_at is None
    alarm.set(0.01, lambda: calls.append("replaced"))
    alarm.set(0.03, lambda: calls.append("last"))
    assert alarm.due_at is not None
    wait_until(lambda: calls, step=loop.turn)
    assert (calls, alarm.due_at) == (["last"], None)


def test_a_cancelled_alarm_is_not_due(loop: Loop) -> None:
    alarm = ResettableTimer(loop)
    alarm.set(60.0, lambda: None)
    alarm.cancel()
    assert alarm.due_at is None


def test_a_timer_may_cancel_one_that_is_due_as_well(loop: Loop, clock: SimpleNamespace) -> None:
    heard: list[str] = []

    def first() -> None:
        heard.append("first")
        second.cancel()

    loop.after(0.0, first)
    second = loop.after(0.01, lambda: heard.append("second"))
    clock.now += 1
    loop.turn()
    assert heard == ["first"]
