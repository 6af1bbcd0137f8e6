"""A scripted cluster, and a dashboard that shows it."""

from tests.support.fixtures.dashboard import cluster, dashboard

__all__ = ["cluster", "dashboard"]
