"""The monitoring of a balancer, for a test to send actions to."""

import pytest

from tests.unit.router.reports.monitored_core import Story


@pytest.fixture
def story() -> Story:
    return Story()
