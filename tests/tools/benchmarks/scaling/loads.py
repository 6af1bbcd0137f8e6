"""When requests arrive. A load is counted in workers: how many its jobs would keep busy."""

import math
import random
from collections.abc import Callable

from tests.tools.benchmarks.scaling.clusters import JOB_S

PEAK_WORKERS = 6.0
PERIOD_S = 60.0
STEP_S = 0.001

Load = Callable[[float], float]
"""The load at so many seconds after the start."""


def swinging(at_s: float) -> float:
    """A sine wave from nothing to the peak and back."""
    return PEAK_WORKERS * math.sin(math.pi * at_s / PERIOD_S) ** 2


def steady(at_s: float) -> float:
    """The mean of the wave."""
    return PEAK_WORKERS / 2


def arrivals_s(load: Load, seconds: float, seed: int | None) -> list[float]:
    """Return the times of a Poisson process with this load. Without a seed they are even."""
    dice = random.Random(seed)

    def gap() -> float:
        return 1.0 if seed is None else dice.expovariate(1.0)

    times_s = []
    jobs_to_next = gap()
    for step in range(round(seconds / STEP_S)):
        jobs_to_next -= load(step * STEP_S) / JOB_S * STEP_S
        while jobs_to_next <= 0:
            times_s.append(step * STEP_S)
            jobs_to_next += gap()
    return times_s
