"""A worker's handler errors in a row, and the tests of its probation.

``health/failing_workers.py`` has the rule.
"""

PROBATION_FROM = 3
"""After this many errors in a row, a worker is on probation."""
CLEAN_ROUND, MIXED_ROUND, FAILING_FROM = 3, 1, 18
"""What a failed test counts if no other request of its round failed, and if at most half did. The
sum makes a worker failing. If both counted the same, bad requests would cost workers. If the second
counted nothing, bad requests would hide a failing worker."""


class ErrorStreak:
    """Counts a worker's errors in a row, and the rounds of its probation."""

    def __init__(self) -> None:
        self.length = self.rounds = self.points = 0
        self.passes_left = 0
        """How many requests go to other workers before this one gets the next as a test."""
        self.round_successes = self.round_errors = 0
        """Of the other workers. Their tests are no errors here."""
        self.key_hash: bytes | None = None
        """The session key of its latest request."""
        self._tested_hash: bytes | None = None
        self.has_own_session = False
        """True if that key prefers this worker."""
        self.was_paused = False
        """True if the worker got no requests for a while after its latest error."""
        self.is_replaced = False
        self.ejections = 0
        """Since the worker is failing."""

    @property
    def is_on_probation(self) -> bool:
        return self.length >= PROBATION_FROM

    @property
    def is_test_due(self) -> bool:
        return self.is_on_probation and not self.passes_left

    @property
    def is_failing(self) -> bool:
        return self.points >= FAILING_FROM

    def record_error(self) -> None:
        """Count an error of this worker. After a test, begin a longer round."""
        # A worker may get the requests of only one session, and these may all be bad.
        is_same_session = self.key_hash is not None and self.key_hash == self._tested_hash
        errors_max = 0 if is_same_session else self.round_successes
        if self.is_test_due and self.round_errors <= errors_max:
            self.points += MIXED_ROUND if self.round_errors else CLEAN_ROUND
        self.length += 1
        if self.is_test_due:
            self.passes_left = self.rounds = self.rounds + 1
            self.round_successes = self.round_errors = 0
            self._tested_hash = self.key_hash
