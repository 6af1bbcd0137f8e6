"""What is known about a pool while it is behind: the missed timeout, and when requests began."""

from collections import deque

SIMILAR = 2
"""A backlog concerns timeouts up to this many times the missed one. So an impatient client does not
cause the refusal of patient ones."""
_STARTS_MAX = 1024


class Backlog:
    """The state of a pool that is behind. ``scheduling/overload.py`` has the rule."""

    __slots__ = ("missed_timeout_s", "starts")

    def __init__(self, now: float) -> None:
        self.missed_timeout_s = 0.0
        self.starts = deque([now], maxlen=_STARTS_MAX)
        """When the pool fell behind, and when each request has begun since."""

    def concerns(self, timeout_s: float) -> bool:
        return timeout_s <= SIMILAR * self.missed_timeout_s

    def has_begun_fewer(self, count: int, since: float) -> bool:
        """Return True if it is known that fewer requests have begun since that instant."""
        return self.starts[-min(count, len(self.starts))] < since
