"""Fixtures that the tests of real clusters share."""

from tests.support.fixtures.real_clusters import folder, gate, record

__all__ = ["folder", "gate", "record"]
