"""Fixtures for the tests of clients."""

from tests.support.fixtures.clients import no_periodic_wakeup, pool

__all__ = ["no_periodic_wakeup", "pool"]
