"""What is known about a pool while it is behind: the missed timeout, and how long to wait."""

SIMILAR = 2
"""A backlog concerns timeouts up to this many times the missed one. So an impatient client does not
cause the refusal of patient ones."""


class Backlog:
    """The state of a pool that is behind. ``scheduling/overload.py`` has the rule."""

    __slots__ = ("missed_timeout_s", "share")

    def __init__(self) -> None:
        self.missed_timeout_s = 0.0
        self.share = 1.0
        """How much of its timeout a request may wait."""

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
