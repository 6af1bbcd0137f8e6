"""Estimate how long a pool's requests take, to choose how many fit into one batch."""

_GAIN = 1 / 64
"""The weight of the latest request in the moving averages. A batch has this weight for each of its
requests, but at most 0.5 in all."""
_DEVIATIONS = 4
"""The expected time of a request is the mean plus this many mean deviations, as in TCP's
retransmission timer (RFC 6298). If quick and slow requests are mixed, the slow requests then decide
the size of a batch."""
_MEMORY = 2048
"""How slowly the duration of the slowest request is forgotten: after this many further requests,
the remembered duration has shrunk to about a third."""
DISPATCH_S = 0.0005
"""The time of one round trip without any work: the balancer wakes a worker, and is woken by its
reply."""
WARM_UP_S = 0.00002
"""The fixed cost of every batch, which arises because code that has not run lately is slow at
first. It is subtracted from the measured time before the slowest request is estimated. Otherwise
small batches would look slow and never grow. At most half of the measured time is subtracted, so a
first batch may take up to twice DISPATCH_S."""
_SAMPLE_EVERY = (23, 29, 37)
"""The intervals, used in turn, at which a worker is asked to measure a request that is sent alone.
A measurement costs the worker some 40 us, so most single requests are not measured. Batches always
are. No short repeating pattern of requests keeps step with these intervals, so if cheap and
expensive requests alternate, both kinds are measured."""


class ServiceTime:
    """A moving average of how long a pool's handler takes for one request.

    On a loaded machine, the time from sending a request to reading its reply can be many times the
    handler's own time. By that measure requests would always seem too slow for a batch, and no
    batch would ever correct the estimate. So if a worker can take batches and calls its handler for
    each request, a request that is sent alone counts only if the worker was asked to measure it. If
    the worker then reports no time, the whole time from sending to reply counts.
    """

    def __init__(self) -> None:
        self.mean_s = 0.0
        """The average time for one request. It is 0 until the first reply."""
        self._deviation_s = self._latest_s = self._slowest_s = 0.0
        self._turn = self._until_sample = 0

    def should_sample(self, budget_s: float) -> bool:
        """Return True if the worker should measure the duration of the next single request.

        Normally few requests are measured. But every request is measured while the latest one was
        quick enough for a batch and the average is not yet, so that batches begin soon.
        """
        self._until_sample -= 1
        if self._until_sample > 0 and (2 * self._latest_s > budget_s or self.fit(budget_s) > 1):
            return False
        self._turn += 1
        self._until_sample = _SAMPLE_EVERY[self._turn % len(_SAMPLE_EVERY)]
        return True

    def record(self, took_s: float, requests: int) -> None:
        """Update the average: this many requests took the handler ``took_s`` together."""
        gain = _GAIN
        # This runs for every reply, and a comparison saves 0.1 µs over max().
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
        0 if that is unknown. Each request is assumed to take as long as the slowest recent request,
        so that no request ends up in a batch behind a slow one."""
        return int(DISPATCH_S / self._slowest_s) if self._slowest_s else 0

    def fit(self, budget_s: float) -> int:
        """Return how many requests a worker is expected to finish in ``budget_s``, at least one.
        Two requests fit if their mean time does, because the deviation says little about so few
        requests."""
        expected_s = self.mean_s + _DEVIATIONS * self._deviation_s
        fitting = int(budget_s / expected_s) if expected_s else 1
        return max(fitting, 2 if self.fits_two(budget_s) else 1)

    def fits_two(self, budget_s: float) -> bool:
        """Return True if a batch of two average requests takes at most ``budget_s``."""
        return 0 < 2 * self.mean_s <= budget_s
