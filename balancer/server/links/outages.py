"""Remember when remote workers have returned from a silence, and how long it was.

After an outage of the network, TCP brings connections back at different times, because it resends
at doubling intervals. So the first worker that returns is no sign that the others are lost.
"""

from typing import NamedTuple

from balancer.server.links.worker_heartbeat import MISSED_AFTER_S


class _Return(NamedTuple):
    at: float
    after_s: float


class Outages:
    """The latest silence of the worker in each slot. An idle worker is soon given up, so its
    silence may end on a new connection."""

    def __init__(self) -> None:
        self._silent_since: dict[str, float] = {}
        self._returns: dict[str, _Return] = {}

    def record(self, slot: str, silent_s: float, now: float) -> None:
        """Record for how long the slot's worker has been silent on its present connection."""
        if silent_s >= MISSED_AFTER_S:
            self._silent_since.setdefault(slot, now - silent_s)
        elif (since := self._silent_since.pop(slot, None)) is not None:
            self._returns[slot] = _Return(now, now - since)

    def spared_deadline(self, slot: str, other_silent_s: float, now: float) -> float | None:
        """Return the deadline after which requests wait for another, silent worker, although this
        slot's worker is back. Return None if no request waits.

        From the return on, the other worker gets as long again as both were silent together, but at
        most half of the time that its request had left.
        """
        if (latest := self._returns.get(slot)) is None:
            return None
        back_s = now - latest.at
        together_s = min(latest.after_s, other_silent_s - back_s)
        # Each connection loses its first packet at its own next heartbeat, so add that difference.
        return now + back_s if together_s > 0 and back_s < together_s + MISSED_AFTER_S else None
