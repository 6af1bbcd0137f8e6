"""Clients that use only pyzmq."""

from tests.support.fixtures.keyed_cluster import connect

__all__ = ["connect"]
