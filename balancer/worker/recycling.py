"""Ask for this worker to be replaced once it has served too many requests or grown too large."""

import os
import random
import sys
from collections.abc import Callable, Sequence

from balancer.wire.encoding import Blob
from balancer.wire.worker_messages import continues_stream

MAX_REQUESTS_SPREAD = 0.2
"""A process may serve up to this share fewer than ``max_requests`` requests, so that not all are
recycled at once."""


class RecycleLimits:
    """Checks ``max_requests`` and ``max_rss`` after each message, and calls ``report`` once with
    the reason. The worker continues to serve until the launcher replaces it."""

    def __init__(
        self, max_requests: int | None, max_rss_bytes: int | None, report: Callable[[str], None]
    ) -> None:
        self._max_requests = max_requests
        if max_requests is not None:
            self._max_requests = max_requests - int(
                max_requests * MAX_REQUESTS_SPREAD * random.random()
            )
        self._max_rss_bytes = max_rss_bytes
        self._report = report
        self._served = 0
        self._is_reported = False

    def record_requests(self, count: int) -> None:
        """Count handled requests, and ask for a new worker at the request or memory limit."""
        if self._is_reported:
            return
        self._served += count
        reason = self._exceeded_limit()
        if reason:
            self._is_reported = True
            self._report(reason)

    def _exceeded_limit(self) -> str:
        """Return a text that names the exceeded request or memory limit, or an empty string."""
        if self._max_requests is not None and self._served >= self._max_requests:
            return f"served {self._served} requests"
        if self._max_rss_bytes is not None and (rss := rss_bytes()) > self._max_rss_bytes:
            mebibytes, limit_mib = rss / (1 << 20), self._max_rss_bytes / (1 << 20)
            return f"{mebibytes:.1f} MiB of memory are above max_rss ({limit_mib:.1f} MiB)"
        return ""


def requests_in(frames: Sequence[Blob], *, has_stream: bool) -> int:
    """Return how many requests begin with this message. A stream counts once, at its start."""
    return 0 if has_stream and continues_stream(frames) else max(1, len(frames) - 1)


def rss_bytes() -> int:
    """Return the resident memory of this process; without /proc, its highest value so far."""
    try:
        with open("/proc/self/statm", "rb") as statm:
            return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        import resource

        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024
