"""The state of a pool that is *behind*: it starts requests so late that they miss their deadlines.

Such a pool refuses the requests that have waited too long. ``scheduling/overload.py`` has the rule.
"""

SIMILAR = 2
"""A pool falls behind when a request misses its deadline after a long wait. The pool then refuses
only requests whose timeout is at most this many times the timeout of that request. So a client with
a short timeout does not cause refusals for clients with much longer timeouts."""


class Backlog:
    """Records which timeout a pool has missed, and how long its requests may wait from now on."""

    __slots__ = ("missed_timeout_s", "share")

    def __init__(self) -> None:
        self.missed_timeout_s = 0.0
        """The longest timeout among the requests that have missed their deadline after a long
        wait."""
        self.share = 1.0
        """The fraction of its timeout that a request may spend waiting for a worker."""

    def record_miss(self, waited_s: float, timeout_s: float) -> bool:
        """Record that a request has missed its deadline in a worker, after waiting ``waited_s``.

        Return False and change nothing if the request waited for at most half of the allowed time,
        because the wait is then not taken for the cause. Otherwise return True. If the request has
        missed its deadline although it waited no longer than allowed, ``share`` was too large, and
        is halved.
        """
        if waited_s <= self.share / 2 * timeout_s:
            return False
        if waited_s <= self.share * timeout_s:
            self.share /= 2
        self.missed_timeout_s = max(self.missed_timeout_s, timeout_s)
        return True

    def concerns(self, timeout_s: float) -> bool:
        return timeout_s <= SIMILAR * self.missed_timeout_s
