"""A histogram of durations with fixed logarithmic buckets, ten per decade (ISO 3, series R10)."""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping

_R10 = (1.0, 1.25, 1.6, 2.0, 2.5, 3.15, 4.0, 5.0, 6.3, 8.0)
LIMITS_S = (*(float(f"{number}e{power}") for power in range(-4, 9) for number in _R10), 1e9)
"""The inclusive upper limit of each bucket, from 0.1 ms to the longest possible deadline. One more
bucket counts longer durations. Each limit is about 25 % above the one before, which is the
precision of a quantile."""

Counts = Mapping[int, int]
"""The number of durations in each bucket, by the bucket's index. Empty buckets are left out."""


class Histogram:
    """Counts durations since its creation. Use ``difference`` to get the counts of a period."""

    __slots__ = ("_counts", "_durations_s", "_sum_s", "record")

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()
        self._sum_s = 0.0
        self._durations_s: list[float] = []
        self.record = self._durations_s.append
        """The function that adds a duration in seconds. It only appends the duration to a list.

        ``settle`` later counts the whole list at once. That is cheaper, because it runs Python code
        once for each bucket, and not once for each duration.
        """

    def settle(self) -> None:
        """Count the newly recorded durations in their buckets. Call this regularly, because the
        list of uncounted durations grows until then."""
        durations_s = self._durations_s
        durations_s.sort()
        self._sum_s += sum(durations_s)
        while durations_s:
            bucket = bisect_left(LIMITS_S, durations_s[-1])
            first = bisect_right(durations_s, LIMITS_S[bucket - 1]) if bucket else 0
            self._counts[bucket] += len(durations_s) - first
            del durations_s[first:]

    @property
    def counts(self) -> Counter[int]:
        self.settle()
        return self._counts

    @property
    def sum_s(self) -> float:
        self.settle()
        return self._sum_s


def quantile_s(counts: Counts, share: float) -> float | None:
    """Return the duration that a ``share`` of all durations (such as 0.99) did not exceed.

    The result is the upper limit of a bucket, or None without durations. Durations above the
    last limit count as equal to it.
    """
    missing = share * sum(counts.values())
    for number in sorted(counts):
        missing -= counts[number]
        if missing <= 0:
            return LIMITS_S[min(number, len(LIMITS_S) - 1)]
    return None


def total(many: Iterable[Counts]) -> Counter[int]:
    """Add up the counts of several histograms."""
    result: Counter[int] = Counter()
    for counts in many:
        result.update(counts)
    return result


def difference(later: Counts, earlier: Counts) -> Counter[int]:
    """Return what a histogram has counted between two readings.

    If any count has decreased, the counting was restarted, and all of ``later`` is new.
    """
    now, before = Counter(later), Counter(earlier)
    return now - before if before <= now else now


def from_json(counts: Mapping[str, int]) -> Counter[int]:
    """Return the counts of a histogram from JSON, where the bucket indexes are strings."""
    return Counter({int(number): count for number, count in counts.items()})
