"""An event loop that is closed after the test."""

import signal
from collections.abc import Iterator

import pytest

from balancer.system.process.event_loop import Loop
from tests.support.waiting import PATIENCE_S


@pytest.fixture
def loop() -> Iterator[Loop]:
    handlers = {number: signal.getsignal(number) for number in (signal.SIGUSR2, signal.SIGALRM)}
    loop = Loop()
    loop.after(PATIENCE_S, lambda: pytest.fail("nothing woke the loop"))
    yield loop
    loop.close()
    for number, handler in handlers.items():
        signal.signal(number, handler)
