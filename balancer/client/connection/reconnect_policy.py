"""Which address the client connects to next, when, and how often for one call."""

import random
from collections.abc import Sequence

from balancer.text.printable_text import quoted

TIMEOUT_S = 2.5
"""A connection without a handshake after this time is closed, whatever its monitor reports."""
PAUSE_MIN_S = 0.02
PAUSE_MAX_S = 0.2
DRAINING_PAUSE_MIN_S = 0.05
DRAINING_PAUSE_MAX_S = 1.0
"""Bounds of the pause between two attempts to find the successor of a stopping cluster."""
FORGET_DRAINING_S = 5.0

HINT = "give an address such as 'tcp://127.0.0.1:5555', or several of them in a list"
LOSSES_MAX = 3
LARGE_BYTES = 16 * 1024 * 1024
LARGE_LOSSES_MAX = 2
"""A balancer closes the connection of a message above its hard limit. A call that large therefore
ends one loss earlier; otherwise it would use up the allowed losses of all other calls in flight."""


def losses_max(payload_bytes: int) -> int:
    """Return the number of lost connections after which a call ends."""
    return LARGE_LOSSES_MAX if payload_bytes > LARGE_BYTES else LOSSES_MAX


class ReconnectPolicy:
    """The addresses in rotation, with random pauses so that clients do not return all at once."""

    def __init__(self, address: str | Sequence[str], now: float) -> None:
        """Raise TypeError or ValueError if there is no address."""
        self.addresses = _as_list(address)
        self.next_at = self._last_at = now
        self._count = 0
        self._drained_at = now
        self._drained_count = 0

    @property
    def times_out_at(self) -> float:
        """Return the time at which the latest connection is closed if its handshake is not done."""
        return self._last_at + TIMEOUT_S

    def next_address(self, now: float) -> str:
        """Return the address to connect to now, and move on to the next one."""
        self._count += 1
        self._last_at = now
        return self.addresses[(self._count - 1) % len(self.addresses)]

    def repeat_address(self, now: float) -> None:
        """Schedule another connection to the latest address, at once."""
        self._count -= 1
        self.next_at = now

    def schedule(self, now: float) -> None:
        """Schedule the next attempt after a connection was lost or could not be opened."""
        # Count from the last attempt, so that the loss of an old connection causes no delay.
        self.next_at = max(now, self._last_at + random.uniform(PAUSE_MIN_S, PAUSE_MAX_S))

    def schedule_after_refusal(self, now: float) -> None:
        """Schedule the next connection after a stopping cluster has refused a call: at once after
        the first refusal, then after growing pauses. A new cluster may already be there."""
        if now > self._drained_at + FORGET_DRAINING_S:
            self._drained_count = 0
        pause_s = 0.0
        if self._drained_count:
            pause_s = DRAINING_PAUSE_MIN_S * 2 ** min(self._drained_count, 10)
            pause_s = min(pause_s, DRAINING_PAUSE_MAX_S) * random.uniform(0.5, 1.0)
        self._drained_count += 1
        self._drained_at = now
        self.next_at = now + pause_s


def _as_list(address: str | Sequence[str]) -> list[str]:
    if isinstance(address, str):
        return [address]
    if not isinstance(address, Sequence) or not all(isinstance(one, str) for one in address):
        raise TypeError(f"cannot connect to {quoted(address)}: {HINT}")
    if not address:
        raise ValueError(f"no address to connect to: {HINT}")
    return list(address)
