"""Estimate how long a pool's requests take, to choose how many fit into one batch."""

_GAIN = 1 / 64
"""Weight of the latest request. A batch weighs as many times as much, at most a half."""
_DEVIATIONS = 4
"""How many mean deviations are allowed for, as in a TCP timer (RFC 6298). Where work is mixed, the
long requests matter."""
_MEMORY = 2048
"""After this many requests, the slowest one counts for a third of what it took."""
DISPATCH_S = 0.0002
"""How long it takes to wake a worker and to be woken by its reply."""
WARM_UP_S = 0.00002
"""Fixed cost of every batch, because code that has not run lately is slow at first. It is
subtracted before the time per request is estimated. Otherwise small batches would look slow and
never grow. At least half of the measured time always counts as the requests' own, so a first batch
may take up to twice DISPATCH_S."""
_SAMPLE_EVERY = (23, 29, 37)
"""One in this many requests that are sent alone is measured by its worker, in turn. That costs the
worker some 40 us. Batches are always measured. No short pattern of requests keeps step with these
numbers, so cheap and expensive requests in turn are both seen."""


class ServiceTime:
    """A moving average of how long a pool's handler takes for one request.

    From dispatch to reply it may take many times as long on a loaded machine. By that measure no
    request would ever seem worth a batch, and nothing else would be learned. So a request that is
    sent alone counts only if its worker was asked to measure it, where the worker can. If the
    worker then reports no time, all the time from dispatch to reply counts.
    """

    __slots__ = (
        "_deviation_s",
        "_latest_s",
        "_slowest_s",
        "_turn",
        "_until_sample",
        "mean_s",
    )

    def __init__(self) -> None:
        self.mean_s = 0.0
        """0 until the first reply."""
        self._deviation_s = self._latest_s = self._slowest_s = 0.0
        self._turn = self._until_sample = 0

    def should_sample(self, budget_s: float) -> bool:
        """Return True if the worker should measure the duration of the next single request. Samples
        are rare, except while the latest request was quick and batches have not begun yet."""
        self._until_sample -= 1
        if self._until_sample > 0 and (2 * self._latest_s > budget_s or self.fit(budget_s) > 1):
            return False
        self._turn += 1
        self._until_sample = _SAMPLE_EVERY[self._turn % len(_SAMPLE_EVERY)]
        return True

    def record(self, took_s: float, requests: int) -> None:
        """Update the average: this many requests took the handler ``took_s`` together."""
        gain = _GAIN
        # This runs for every request, and a comparison takes a fifth of the time of max().
        warm_s = took_s - WARM_UP_S if took_s > 2 * WARM_UP_S else took_s / 2
        if requests > 1:
            warm_s /= requests
            took_s /= requests
            gain = min(0.5, _GAIN * requests)
        self._latest_s = took_s
        if not self.mean_s:
            self.mean_s, self._deviation_s, self._slowest_s = took_s, took_s / 2, warm_s
            return
        faded_s = self._slowest_s * (1 - requests / _MEMORY)
        self._slowest_s = warm_s if warm_s > faded_s else faded_s
        error_s = took_s - self.mean_s
        self.mean_s += gain * error_s
        self._deviation_s += gain * (abs(error_s) - self._deviation_s)

    def requests_per_dispatch(self) -> int:
        """Return how many requests a handler finishes in the time of one round trip to a worker, or
        0 if unknown. It assumes the slowest recent request, so that none waits behind a long
        one."""
        return int(DISPATCH_S / self._slowest_s) if self._slowest_s else 0

    def fit(self, budget_s: float) -> int:
        """Return how many requests a worker is expected to finish in ``budget_s``, at least one.
        For two the mean is enough, because deviations say little about so few."""
        expected_s = self.mean_s + _DEVIATIONS * self._deviation_s
        fitting = int(budget_s / expected_s) if expected_s else 1
        return max(fitting, 2 if self.fits_two(budget_s) else 1)

    def fits_two(self, budget_s: float) -> bool:
        """Return True if a batch of two average requests takes at most ``budget_s``."""
        return 0 < 2 * self.mean_s <= budget_s
