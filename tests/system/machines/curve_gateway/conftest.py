"""Clusters with a key, and clients that use only pyzmq."""

from tests.support.fixtures.keyed_cluster import cluster, connect, own_cluster

__all__ = ["cluster", "connect", "own_cluster"]
