"""Decide which requests are logged, and limit how many lines the log gets."""

from balancer.core.events import Answer, Reason, Why

_NO_FAILURES = {Why.EMPTY, Why.HEDGED}
LINES_PER_SECOND = 50
LINES_BURST = 200
UNLOGGED_REFUSALS = {Reason.MALFORMED, Reason.TOO_LARGE, Reason.CLIENT_LIMIT, Reason.QUEUE_FULL}
"""Refusals that only the access log has: a client can cause any number of them."""


def has_trouble(answer: Answer) -> bool:
    """Return True if a worker failed before the reply came. An empty reply is not a failure,
    because a handler may leave a request to another handler. Nor is a worker that was slow."""
    return any(failed.why not in _NO_FAILURES for failed in answer.tried)


class Throttle:
    """A token bucket that limits messages. Suppressed ones are counted, and the next message
    reports their number."""

    def __init__(self) -> None:
        self._tokens = float(LINES_BURST)
        self._at: float | None = None
        self._suppressed = 0

    def admit(self, now: float) -> int | None:
        """Return None to suppress a message, else the number suppressed since the last one."""
        elapsed_s = now - self._at if self._at is not None else 0.0
        self._at = now
        self._tokens = min(LINES_BURST, self._tokens + elapsed_s * LINES_PER_SECOND)
        # After suppressing some, wait until tokens for a full second are available. Otherwise every
        # second message would only report a number of suppressed ones.
        if self._tokens < (LINES_PER_SECOND if self._suppressed else 1):
            self._suppressed += 1
            return None
        self._tokens -= 1
        return self.take_suppressed()

    def take_suppressed(self) -> int:
        """Return the number of suppressed messages that were not reported yet, and reset it."""
        suppressed, self._suppressed = self._suppressed, 0
        return suppressed
