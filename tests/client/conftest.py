"""Fixtures for the tests of clients."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer.client.connection import thread_connection
from tests.support.waiting import NEVER_S


@pytest.fixture
def pool():
    with ThreadPoolExecutor(16) as executor:
        yield executor


@pytest.fixture
def no_periodic_wakeup(monkeypatch):
    """A waiting thread wakes every second, which would hide that nobody woke it."""
    monkeypatch.setattr(thread_connection, "SLEEP_MAX_S", NEVER_S)
