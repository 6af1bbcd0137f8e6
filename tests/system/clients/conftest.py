"""Run a test with each kind of socket that a client has."""

from tests.support.fixtures.clients import both_sockets

__all__ = ["both_sockets"]
