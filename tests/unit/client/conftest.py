"""Fixtures for the tests of clients."""

from tests.support.fixtures.clients import both_sockets, no_periodic_wakeup, pool

__all__ = ["both_sockets", "no_periodic_wakeup", "pool"]
