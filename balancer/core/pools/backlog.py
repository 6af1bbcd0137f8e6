"""What is known about a pool while it is behind: the missed timeout, and when requests began."""

from collections import deque

SIMILAR = 2
"""A backlog concerns timeouts up to this many times the missed one. So an impatient client does not
cause the refusal of patient ones."""
_STARTS_MAX = 1024


class Backlog:
    """The state of a pool that is behind. ``scheduling/overload.py`` has the rule."""

    __slots__ = ("missed_timeout_s", "share", "starts")

    def __init__(self, now: float) -> None:
        self.missed_timeout_s = 0.0
        self.share = 1.0
        """How much of its timeout a request may wait."""
        self.starts = deque([now], maxlen=_STARTS_MAX)
        """When the pool fell behind, and when each request has begun since."""

    def record_miss(self, waited_s: float, timeout_s: float) -> bool:
        """Count a missed deadline, and return True, if the request waited for more than half of
        what it may. If it kept to its share, that was too large."""
        if waited_s <= self.share / 2 * timeout_s:
            return False
        if waited_s <= self.share * timeout_s:
            self.share /= 2
        self.missed_timeout_s = max(self.missed_timeout_s, timeout_s)
        return True

    def concerns(self, timeout_s: float) -> bool:
        return timeout_s <= SIMILAR * self.missed_timeout_s

    def has_begun_fewer(self, count: int, since: float) -> bool:
        """Return True if it is known that fewer requests have begun since that instant."""
        return count > 0 and self.starts[-min(count, len(self.starts))] < since
