"""The figures of all rounds as one Markdown table."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from tests.tools.comparison.runs import Figures


@dataclass(frozen=True, slots=True)
class Column:
    """The median of a figure over the rounds."""

    title: str
    digits: int
    figure: Callable[[Figures], float]
    unit: str = ""

    def cell(self, rounds: Sequence[Figures]) -> str:
        values = [value for value in map(self.figure, rounds) if not math.isnan(value)]
        return f"{median(values):.{self.digits}f}{self.unit}" if values else "-"


COLUMNS = (
    Column("keys moved", 1, lambda one: one.moved_percent, " %"),
    Column("keys back", 0, lambda one: one.returned_percent, " %"),
    Column("p50", 1, lambda one: one.steady.p50_ms, " ms"),
    Column("p99", 1, lambda one: one.steady.p99_ms, " ms"),
    Column("p99, kills", 1, lambda one: one.killing.p99_ms, " ms"),
    Column("CPU", 2, lambda one: one.steady.cpu_s_per_1000, " s"),
    Column("CPU, kills", 2, lambda one: one.killing.cpu_s_per_1000, " s"),
    Column("share of new", 1, lambda one: one.new_percent, " %"),
)
LEGEND = """\
lost          requests without a result, of all
keys moved    requests with a key that another process answered, although the key's last one lived
keys back     keys that were with the successor of their killed process two seconds later
p50, p99      latency without kills; "kills": while a worker is killed every second
CPU           processor time of the cluster for 1,000 requests, without the client's
share of new  images that the function with the weight 1 served, beside one with the weight 3
"""


def lines(clusters: Mapping[str, Sequence[Figures]]) -> Iterator[str]:
    """Yield a row for each cluster: what it lost in all rounds, and the medians of the rounds."""
    yield f"| | lost | {' | '.join(column.title for column in COLUMNS)} |"
    yield f"|---|{'---:|' * (len(COLUMNS) + 1)}"
    for name, rounds in clusters.items():
        loads = [load for figures in rounds for load in (figures.steady, figures.killing)]
        lost, sent = sum(load.lost for load in loads), sum(load.requests for load in loads)
        cells = [f"{lost} of {sent:,}", *(column.cell(rounds) for column in COLUMNS)]
        yield f"| {name} | {' | '.join(cells)} |"
