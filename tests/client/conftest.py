"""Fixtures for the tests of clients."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer.client.connection import dial_and_reconnect, thread_connection
from tests.support.waiting import NEVER_S


@pytest.fixture
def pool():
    with ThreadPoolExecutor(16) as executor:
        yield executor


@pytest.fixture
def no_periodic_wakeup(monkeypatch):
    """A waiting thread wakes every second, which would hide that nobody woke it."""
    monkeypatch.setattr(thread_connection, "SLEEP_MAX_S", NEVER_S)


@pytest.fixture(params=["plain", "libzmq"])
def both_sockets(request, monkeypatch):
    """Run a test with the socket of a local ``Client``, and with that of a remote one."""
    if request.param == "libzmq":
        monkeypatch.setattr(dial_and_reconnect, "_local_address", lambda address: None)
