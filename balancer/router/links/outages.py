"""Remember when each remote worker began to answer again after a silence, and how long that silence
lasted.

The balancer gives up a silent worker sooner if its requests could fail over to a worker that does
answer. But after a network outage, TCP connections recover at different times, because TCP
retransmits at doubling intervals. So when the first worker is back, the others may be about to
follow, and should get some more time.
"""

from typing import NamedTuple

from balancer.router.links.worker_heartbeat import MISSED_AFTER_S


class _Return(NamedTuple):
    at: float
    after_s: float


class Outages:
    """Records the latest silence of each remote worker.

    The records are kept by the worker's name (slot), not by connection. The balancer soon
    disconnects from an idle worker that is silent, so a silence may begin on one connection and end
    on the next.
    """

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
        """Decide which requests keep waiting for a silent worker, instead of failing over to the
        worker in ``slot``, which may have just returned from the same outage.

        ``other_silent_s`` is how long the silent worker has been silent. The result is a time:
        requests whose deadline is later keep waiting. None means that no request waits for this
        reason.

        Counted from the return of the worker in ``slot``, the silent worker gets as much extra time
        as the two were silent together. But a request waits for at most half of the time that it
        had left at that return.
        """
        if (latest := self._returns.get(slot)) is None:
            return None
        back_s = now - latest.at
        together_s = min(latest.after_s, other_silent_s - back_s)
        # Each connection notices an outage only at its own next heartbeat, so the two silences may
        # have begun at different times. Add MISSED_AFTER_S to allow for that difference.
        return now + back_s if together_s > 0 and back_s < together_s + MISSED_AFTER_S else None
