"""The ``try_timeout`` of a worker's tasks, in its reply to a ping.

A worker ends itself when a task takes too long. The balancer sees only a closed connection, so it
needs these limits to tell that end from a crash.
"""

from collections.abc import Mapping

from balancer.wire.encoding import Blob, WireError, decode_map

TaskTimeouts = Mapping[str, float]
"""Seconds by the name of a method. The name is empty for a handler without methods."""


def read_task_timeouts(pong: Blob) -> TaskTimeouts:
    """Return the limits in the reply to a ping. Ignore invalid ones."""
    try:
        found = decode_map(pong).get("try_timeouts")
    except WireError:
        return {}
    if not isinstance(found, dict):
        return {}
    return {name: seconds for name, seconds in found.items() if isinstance(seconds, float)}
