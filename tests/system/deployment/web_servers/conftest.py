"""A cluster whose web servers have TLS and a token."""

from tests.support.fixtures.secured_cluster import cluster

__all__ = ["cluster"]
