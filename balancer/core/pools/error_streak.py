"""A worker's handler errors in a row, and what the other workers of its pool did meanwhile."""

from math import lgamma, log

DOUBTED_FROM = 3
"""After this many errors in a row, other workers go first."""
SUCCESSES_PER_PROBE = (3, 4, 5)
"""After so many successes of other workers, in turn, the worker may get one request again."""
PASSES_AMONG_ERRORS = 16
"""If other workers fail too, a probe is one of this many requests."""
_GOLDEN_RATIO = 1.618033988749895
SPOILT_FROM = 7
"""The fewest errors that prove a worker spoilt."""
CHANCE_MAX = 1e-6
"""A worker is spoilt if chance explains its streak with at most this probability."""


class ErrorStreak:
    """Counts a worker's errors in a row and its peers' results, to tell a broken worker from bad
    requests."""

    __slots__ = (
        "_errors",
        "_has_probe",
        "_others_errors",
        "_others_successes",
        "_passes_left",
        "_round_successes",
        "_rounds",
        "_unproven",
        "ejections",
        "is_spoilt",
        "length",
        "successes_since_ejection",
    )

    def __init__(self) -> None:
        self.length = self._errors = self._others_errors = self._others_successes = 0
        self._rounds = self._round_successes = 0
        self._passes_left = 0
        """How many requests go to others before a due probe. The number varies without a period, so
        that a client with a steady rhythm does not send only bad requests as probes."""
        self._has_probe = False
        self.successes_since_ejection = 1
        """0 if nothing has succeeded since the worker was last ejected. Another ejection would only
        make requests wait."""
        self.is_spoilt = False
        self.ejections = 0
        """Since the worker is known to be spoilt."""
        self._unproven: list[object] = []
        """The latest sources whose requests failed here, and have not succeeded elsewhere since."""

    @property
    def is_doubted(self) -> bool:
        return self.length >= DOUBTED_FROM

    @property
    def is_probe_due(self) -> bool:
        needed = SUCCESSES_PER_PROBE[self._rounds % len(SUCCESSES_PER_PROBE)]
        return self.is_doubted and self._round_successes >= needed and not self.is_spoilt

    @property
    def goes_first(self) -> bool:
        return self.is_probe_due and not self._passes_left

    def record_attempt(self, *, is_own: bool) -> None:
        """Count a request sent in the pool, to time the failing worker's next test request."""
        if is_own:
            self._has_probe = self.goes_first
        if self._passes_left and self.is_probe_due:
            self._passes_left -= 1

    def record_error(self, source: object) -> None:
        """Count a handler error as evidence that this worker is broken, unless bad requests may
        explain it. Once other workers fail too, only test requests count: a worker that is asked
        last gets the quick, bad requests while the others are busy with the good ones."""
        self.length += 1
        is_early = self.length <= DOUBTED_FROM
        if self._others_errors and not (self._has_probe or is_early):
            return
        is_new = source not in self._unproven
        self._errors += is_new or is_early
        if is_new:
            self._unproven = [*self._unproven[-2 * SPOILT_FROM :], source]
        self._rounds += 1
        self._round_successes = 0
        choices = PASSES_AMONG_ERRORS if self._others_errors else 2
        self._passes_left = int(self._rounds**2 * _GOLDEN_RATIO % 1 * choices)

    def record_other(self, source: object, *, is_error: bool) -> None:
        """Count another worker's success or error, to compare the failing worker with it."""
        if is_error:
            self._others_errors += 1
            return
        self._others_successes += 1
        self._round_successes += 1
        self.successes_since_ejection += 1
        if source in self._unproven:
            self._unproven.remove(source)

    def is_proof(self) -> bool:
        """Return True if these errors are too unlikely for a healthy worker, by Fisher's exact
        test."""
        own, failed = self._errors, self._others_errors
        replies = failed + self._others_successes
        log_chance = _log_choices(failed + own, own) - _log_choices(replies + own, own)
        return own >= SPOILT_FROM and log_chance <= log(CHANCE_MAX)


def _log_choices(total: int, chosen: int) -> float:
    return lgamma(total + 1) - lgamma(chosen + 1) - lgamma(total - chosen + 1)
