"""One run: a load without kills, then the same load while a worker is killed every second."""

import tempfile
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.statistics_of_rounds import percentile
from tests.tools.comparison.clusters import Running
from tests.tools.comparison.counting import Answer, percent_moved, percent_returned
from tests.tools.comparison.load import offer
from tests.tools.comparison.schedule import deaths, plan

WARM_UP_S = 2.0


@dataclass(frozen=True, slots=True)
class Load:
    """What one load found."""

    requests: int
    lost: int
    p50_ms: float
    p99_ms: float
    cpu_s_per_1000: float


@dataclass(frozen=True, slots=True)
class Figures:
    """What a run found."""

    steady: Load
    killing: Load
    killed: int
    moved_percent: float
    returned_percent: float
    new_percent: float
    errors: dict[str, int] = field(default_factory=dict)


def measure(running: Running, seconds: float, seed: int) -> Figures:
    offer(plan(min(WARM_UP_S, seconds), seed), running.send)
    steady, steady_answers = _load(running, seconds, seed)
    with tempfile.TemporaryDirectory(prefix="compare-") as folder:
        killing, answers = _load(running, seconds, seed, Path(folder))
        died_at = deaths(Path(folder))
    functions = Counter(answer.function for answer in steady_answers)
    return Figures(
        steady=steady,
        killing=killing,
        killed=len(died_at),
        moved_percent=percent_moved(answers, died_at),
        returned_percent=percent_returned(answers, died_at),
        new_percent=100 * functions["new"] / max(1, functions["new"] + functions["old"]),
        errors=dict(Counter(one.error for one in steady_answers + answers if one.error)),
    )


def _load(
    running: Running, seconds: float, seed: int, kill_folder: Path | None = None
) -> tuple[Load, list[Answer]]:
    before_s = running.cpu_s()
    answers = offer(plan(seconds, seed, kill_folder), running.send)
    return _summary(answers, running.cpu_s() - before_s), answers


def _summary(answers: Sequence[Answer], cpu_s: float) -> Load:
    latencies_ms = [1000 * (one.answered_at - one.due_at) for one in answers if not one.error]
    return Load(
        requests=len(answers),
        lost=len(answers) - len(latencies_ms),
        p50_ms=percentile(latencies_ms, 0.5) if latencies_ms else 0.0,
        p99_ms=percentile(latencies_ms, 0.99) if latencies_ms else 0.0,
        cpu_s_per_1000=1000 * cpu_s / len(answers),
    )
