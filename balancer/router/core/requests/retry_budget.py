"""Limit the retries of the whole cluster, so that the extra load from retries does not cause
further failures."""

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.core_state import CoreState
from balancer.router.core.requests.failed_attempts import STRIKES
from balancer.router.core.requests.request_lifecycle import Request


class RetryBudget:
    """Limits the retries in a time window to a share of the new requests, plus some per worker.

    The window is counted in whole seconds. The budget is a share of the first attempts in the
    window, and not of the open requests. When all requests fail at once, hardly any are open, and
    the budget would vanish just when it is needed
    (https://github.com/envoyproxy/envoy/issues/30205).
    """

    def __init__(self, core: CoreState) -> None:
        self._core = core
        self._seconds: dict[int, list[int]] = {}
        """The counts [first attempts, retries] for each whole second of the window."""

    def record_first_attempts(self, now: float, count: int) -> None:
        (self._seconds.get(int(now)) or self._second(now))[0] += count

    def spend(self, now: float, workers: int) -> bool:
        """Take one retry from the budget, or return False if none is left."""
        spent, allowed = self.balance(now, workers)
        if spent + 1 > allowed:
            return False
        self._second(now)[1] += 1
        return True

    def balance(self, now: float, workers: int) -> tuple[int, float]:
        """Return how many retries were made in the window, and how many it allows."""
        self._drop_old(now)
        limits = self._core.limits
        seconds = self._seconds.values()
        first = sum(second[0] for second in seconds)
        spent = sum(second[1] for second in seconds)
        return spent, limits.retry_budget * first + limits.retry_budget_per_worker * workers

    def _second(self, now: float) -> list[int]:
        """Return the counts of the current second, and create them if the second has just begun."""
        number = int(now)
        second = self._seconds.get(number)
        if second is None:
            self._drop_old(now)
            second = [0, 0]
            self._seconds[number] = second
        return second

    def _drop_old(self, now: float) -> None:
        oldest = int(now) - self._core.limits.retry_budget_window_s
        if any(number <= oldest for number in self._seconds):
            self._seconds = {n: s for n, s in self._seconds.items() if n > oldest}


def costs_budget(request: Request, failure: AttemptFailure) -> bool:
    """Return True if a retry after this failure counts against the retry budget.

    A timeout counts. The death of a worker counts, too, unless it is the first death or hang that
    is blamed on this request. A single death must never make a request fail, however many workers
    other requests have killed lately. Exceeding a ``@task(try_timeout=…)`` is treated like a death.
    A failure that several requests share, as in a batch, does not count.
    """
    if request.runs.was_shared:
        return False
    if failure is AttemptFailure.TIMEOUT and request.history.overrun is None:
        return True
    return failure in STRIKES and request.suspicion.strikes > 1
