"""Count a worker's handler errors in a row, and the tests of its probation.

``health/failing_workers.py`` has the whole rule, and explains its words.
"""

PROBATION_FROM = 3
"""After this many errors in a row, a worker is on probation."""
CLEAN_ROUND, MIXED_ROUND, FAILING_FROM = 3, 1, 18
"""The points by which a worker on probation is judged. A failed test gives CLEAN_ROUND points if no
other request of its round has failed, and MIXED_ROUND points if at most half of them have. With
FAILING_FROM points the worker is failing. If both kinds of round gave the same points, bad requests
would get healthy workers replaced. If a mixed round gave none, bad requests would hide a failing
worker."""


class ErrorStreak:
    """Counts a worker's errors in a row, and the rounds of its probation."""

    def __init__(self) -> None:
        self.length = 0
        """How many errors the worker has had in a row."""
        self.rounds = 0
        """How many rounds of the probation have begun."""
        self.points = 0
        """The points that the worker has got for failed tests."""
        self.passes_left = 0
        """How many more requests must go to other workers before this worker gets its next test."""
        self.round_successes = self.round_errors = 0
        """How many requests the other workers have answered in this round, with success and with an
        error. A failed test of another worker on probation is not counted as an error."""
        self.key_hash: bytes | None = None
        """The hash of the session key of the worker's latest request, or None if that request had
        no key."""
        self._tested_hash: bytes | None = None
        """The value that ``key_hash`` had when the current round began."""
        self.has_own_session = False
        """True if the worker's latest request had a session key whose usual worker is this
        worker."""
        self.was_paused = False
        """True if the worker got no requests for a while after its latest error."""
        self.is_replaced = False
        """True once the launcher was asked to replace the failing worker."""
        self.ejections = 0
        """How often the worker was paused since it became failing. Each pause doubles the next."""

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
        # A worker may get only the requests of one session, and these may all be bad. So a repeated
        # test with the same session gives points only if no other request of the round has failed.
        is_same_session = self.key_hash is not None and self.key_hash == self._tested_hash
        errors_max = 0 if is_same_session else self.round_successes
        if self.is_test_due and self.round_errors <= errors_max:
            self.points += MIXED_ROUND if self.round_errors else CLEAN_ROUND
        self.length += 1
        if self.is_test_due:
            self.passes_left = self.rounds = self.rounds + 1
            self.round_successes = self.round_errors = 0
            self._tested_hash = self.key_hash
