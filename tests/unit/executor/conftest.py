"""An Executor that the tests of one file share."""

from collections.abc import Iterator

import pytest

from balancer import Executor
from tests.support.handlers import calls
from tests.support.waiting import NEVER_S
from tests.unit.executor.shared_lock import lock


@pytest.fixture(scope="module")
def executor() -> Iterator[Executor]:
    with Executor(2, initializer=calls.set_lock, initargs=(lock,), timeout=NEVER_S) as executor:
        yield executor
