"""A worker's handler errors in a row, and its probation. ``outcomes/spoilt_workers.py`` has the
rule."""

PROBATION_FROM = 3
"""After this many errors in a row, a worker is on probation."""
ROUNDS = 6
"""A worker is spoilt after so many rounds in which only its own request has failed."""


class ErrorStreak:
    """Counts a worker's errors in a row, and the rounds of its probation."""

    def __init__(self) -> None:
        self.length = 0
        self.lone_errors = 0
        """Its errors since a worker that is not on probation has failed."""
        self.rounds = 0
        self.passes_left = 0
        """How many requests go to other workers before this one gets the next as a test."""
        self.is_round_clean = False
        """True if no request has failed in this round, but for the tests of other workers."""
        self.has_own_session = False
        """True if its latest request had a session key that prefers this worker."""
        self.may_pause = True
        """False from a pause until another worker has taken a request in its place."""
        self.was_paused = self.is_replaced = False
        self.ejections = 0
        """Since the worker is spoilt."""

    @property
    def is_on_probation(self) -> bool:
        return self.length >= PROBATION_FROM

    @property
    def is_test_due(self) -> bool:
        return self.is_on_probation and not self.passes_left

    @property
    def is_spoilt(self) -> bool:
        return self.rounds >= ROUNDS

    def record_error(self) -> None:
        """Count an error of this worker, and begin a round. Each round that counts makes the next
        one longer, so bad requests in a steady rhythm cannot fall on every test."""
        self.rounds += self.is_test_due and self.is_round_clean and not self.is_spoilt
        self.length += 1
        self.lone_errors += 1
        self.passes_left, self.is_round_clean = self.rounds + 1, True
