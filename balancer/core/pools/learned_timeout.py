"""Extend the timeout of attempts in a pool whose requests have lately needed longer."""

LONG_FACTOR = 2
"""An attempt may take this many times as long as the longest request that was answered."""
LONG_MEMORY_S = 3600.0
"""How long it is remembered that a request took longer than the usual timeout of an attempt."""


class LearnedTimeout:
    """Extends the timeout of a pool whose requests have lately succeeded after ``try_timeout``."""

    __slots__ = ("_longest_at", "longest_s")

    def __init__(self) -> None:
        self.longest_s = self._longest_at = 0.0

    def record(self, elapsed_s: float, now: float) -> None:
        """Record the duration of a request that was answered after the usual timeout."""
        if now > self._longest_at + LONG_MEMORY_S:
            self.longest_s = 0.0
        if elapsed_s * LONG_FACTOR >= self.longest_s:
            self.longest_s, self._longest_at = max(elapsed_s, self.longest_s), now

    def timeout_s(self, now: float) -> float:
        """Return an attempt's timeout as learned from recent slow requests, or 0 if none was."""
        if not self.longest_s or now > self._longest_at + LONG_MEMORY_S:
            return 0.0
        return LONG_FACTOR * self.longest_s
