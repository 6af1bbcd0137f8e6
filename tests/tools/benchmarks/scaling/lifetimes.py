"""When each worker process of a cluster lived, in seconds since the start of a load."""

from collections.abc import Iterable
from dataclasses import dataclass, field


@dataclass(slots=True)
class Lifetimes:
    """A process lives from the first look that finds it to the first one that does not."""

    counts: list[tuple[float, int]] = field(default_factory=list)
    """The time of each start and each end, and the number of processes after it."""
    _pids: set[int] = field(default_factory=set)

    def note(self, at_s: float, pids: Iterable[int]) -> None:
        """Take in the processes that one look has found."""
        found = set(pids)
        for pid in [*(self._pids - found), *(found - self._pids)]:
            self._pids ^= {pid}
            self.counts.append((at_s, len(self._pids)))

    def worker_seconds(self, until_s: float) -> float:
        counts = [(at_s, count) for at_s, count in self.counts if at_s < until_s]
        ends_s = [at_s for at_s, _ in counts[1:]] + [until_s]
        spans = zip(counts, ends_s, strict=False)
        return sum(count * (end_s - at_s) for (at_s, count), end_s in spans)

    def starts_and_stops(self, since_s: float) -> tuple[int, int]:
        befores = [0] + [count for _, count in self.counts]
        pairs = zip(self.counts, befores, strict=False)
        steps = [count - before for (at_s, count), before in pairs if at_s >= since_s]
        return steps.count(1), steps.count(-1)
