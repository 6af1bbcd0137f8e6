"""The monitoring of a balancer, for a test to send actions to."""

import pytest

from tests.unit.server.reports.monitored_core import Story


@pytest.fixture
def story() -> Story:
    return Story()
