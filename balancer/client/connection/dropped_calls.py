"""The calls for which nobody waits any more, but for which the balancer will still send something.

A plain socket must be read until these messages have arrived. Otherwise a stopping balancer would
wait for the client to take them.
"""

from collections.abc import Sequence

from balancer.wire.reply import Welcome, read_welcome

WELCOME_BYTES_MAX = 1024


class DroppedCalls(dict[bytes, bool]):
    """The ids of one socket's dropped calls, each with whether the call was cancelled."""

    def on_message(self, frames: Sequence[bytes]) -> None:
        """Remove a call if this is its last message. The balancer confirms each cancellation with a
        welcome, and the call's own answer may come before that."""
        is_cancelled = self.get(frames[0])
        if not is_cancelled or _is_welcome(frames[-1]):
            self.pop(frames[0], None)


def _is_welcome(frame: bytes) -> bool:
    return len(frame) <= WELCOME_BYTES_MAX and read_welcome(frame) != Welcome()
