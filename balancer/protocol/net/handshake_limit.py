"""Limit the number of unfinished handshakes that unknown peers can keep open at a server.

The class does no I/O and gets the time as an argument, so it works the same in an event loop, in a
thread and under asyncio.
"""

from collections import Counter


class HandshakeLimit[Handshake]:
    """Tracks a server's unfinished handshakes, and chooses which of them to end when there are too
    many."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._open: dict[Handshake, tuple[str, float]] = {}
        """For each open handshake, its peer's host and the time when it began; the oldest first."""

    def __len__(self) -> int:
        return len(self._open)

    @property
    def is_full(self) -> bool:
        return len(self._open) >= self._count_max

    def add(self, handshake: Handshake, host: str, now: float) -> None:
        self._open[handshake] = host, now

    def remove(self, handshake: Handshake) -> str:
        """Stop tracking a handshake. Return its peer's host; empty if it was not tracked."""
        return self._open.pop(handshake, ("", 0.0))[0]

    def older_than(self, age_s: float, now: float) -> list[Handshake]:
        return [one for one, (_, started_at) in self._open.items() if now >= started_at + age_s]

    def next_to_evict(self) -> Handshake:
        """Return the handshake to abort to make room for a new one: the oldest handshake of the
        host that has the most open. So a single host cannot keep all others out."""
        [(busiest, _)] = Counter(host for host, _ in self._open.values()).most_common(1)
        return next(one for one, (host, _) in self._open.items() if host == busiest)
