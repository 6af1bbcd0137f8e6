"""What a handler needs is told apart from what others on a busy machine take away."""

import sys
import time
from types import SimpleNamespace

import pytest

from balancer.worker.calls import handler_calls
from balancer.worker.calls.handler_calls import Stopwatch


def test_time_spent_sleeping_counts_as_needed() -> None:
    began_at = time.monotonic()
    watch = Stopwatch()
    time.sleep(0.02)
    assert 0.02 <= watch.needed_s() <= time.monotonic() - began_at


@pytest.mark.skipif(sys.platform != "linux", reason="asks the Linux kernel for waits")
def test_processor_time_counts_as_needed_and_time_lost_to_other_processes_does_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    usage = SimpleNamespace(ru_nvcsw=7, ru_nivcsw=0)
    clocks = SimpleNamespace(monotonic=lambda: 100.0, thread_time=lambda: 1.0)
    monkeypatch.setattr(handler_calls, "getrusage", lambda _: usage)
    monkeypatch.setattr(handler_calls, "time", clocks)
    watch = Stopwatch()
    usage.ru_nivcsw += 3  # other processes have taken the processor
    clocks.monotonic, clocks.thread_time = lambda: 105.0, lambda: 3.0
    assert watch.needed_s() == 2.0


@pytest.mark.skipif(sys.platform != "linux", reason="asks the Linux kernel for waits")
def test_sleeping_counts_as_needed_although_the_kernel_counts_no_waits(monkeypatch) -> None:
    monkeypatch.setattr(handler_calls, "getrusage", lambda _: SimpleNamespace(ru_nvcsw=0))
    watch = Stopwatch()
    time.sleep(0.02)
    assert watch.needed_s() >= 0.02
