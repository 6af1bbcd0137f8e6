"""The fixtures of real clusters."""

from tests.cluster.conftest import folder, gate, record

__all__ = ["folder", "gate", "record"]
