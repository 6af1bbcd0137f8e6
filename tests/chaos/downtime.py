"""Measure how long the balancer was down, from the signals that it got and what its clients saw."""

from bisect import bisect_left
from collections.abc import Iterable

from tests.chaos.history import History

RESTART_MAX_S = 4.0
"""A balancer that needs longer to serve again gains no further excuse by that."""

Period = tuple[float, float]


class Downtime:
    """The periods in which the balancer was down. Each begins with the signal of an outage. It ends
    when the first execution begins, after that outage, whose answer has reached a client."""

    def __init__(self, history: History) -> None:
        answers = {(one.op, end.digest) for one, end in history.endings() if end.status == 200}
        runs = history.runs.values()
        served_at = sorted(run.started_at for run in runs if (run.op, run.digest) in answers)
        self.periods: list[Period] = []
        """The begin and the end of each, in order. They do not overlap."""
        for outage in sorted(history.outages, key=lambda outage: outage.began_at):
            first = bisect_left(served_at, outage.ended_at)
            end = served_at[first] if served_at[first:] else outage.ended_at
            self._add(outage.began_at, min(end, outage.ended_at + RESTART_MAX_S))

    def _add(self, begin: float, end: float) -> None:
        if self.periods and begin <= self.periods[-1][1]:
            begin, earlier_end = self.periods.pop()
            end = max(end, earlier_end)
        self.periods.append((begin, end))


def seconds_within(periods: Iterable[Period], begin: float, end: float) -> float:
    """Return how much of this time the periods cover. What overlaps counts once."""
    covered_s = 0.0
    for since, to in sorted(periods):
        covered_s += max(0.0, min(end, to) - max(begin, since))
        begin = max(begin, to)
    return covered_s
