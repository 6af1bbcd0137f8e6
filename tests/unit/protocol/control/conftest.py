"""A directory whose path is short enough for sockets."""

from tests.support.fixtures.real_clusters import folder

__all__ = ["folder"]
