"""The event loop and the log of a launcher."""

from collections.abc import Iterator

import pytest

from balancer.process.event_loop import Loop
from tests.unit.launcher.workers.slots import Log


@pytest.fixture
def loop() -> Iterator[Loop]:
    loop = Loop()
    yield loop
    loop.close()


@pytest.fixture
def log() -> Log:
    return Log()
