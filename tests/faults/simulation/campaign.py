"""Play many seeds on all processor cores and add up the results, until a seed breaks a promise."""

import gc
import os
from collections import Counter
from collections.abc import Callable, Set
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from dataclasses import dataclass, field
from multiprocessing import get_context
from time import monotonic

from tests.faults.simulation.simulator import Result
from tests.faults.simulation.watchdog import Stuck
from tests.faults.simulation.worlds.worlds import play

BATCH = 50
OFTEN = 100
"""To save time, a rare situation is ignored once this many seeds have reached it."""


@dataclass(slots=True)
class Tally:
    """The summed results of some seeds."""

    seeds: int = 0
    requests: int = 0
    steps: int = 0
    virtual_s: float = 0.0
    faults: Counter[str] = field(default_factory=Counter)
    outcomes: Counter[str] = field(default_factory=Counter)
    situations: Counter[str] = field(default_factory=Counter)
    """How many seeds reached each rare situation. The count is exact up to ``OFTEN``."""
    failures: dict[int, str] = field(default_factory=dict)
    """The error of each seed that broke a promise."""
    stuck: dict[int, str] = field(default_factory=dict)
    """The error of each seed that the watchdog ended."""

    def add(self, result: Result) -> None:
        self.seeds += 1
        self.requests += result.requests
        self.steps += len(result.trace)
        self.virtual_s += result.virtual_s
        self.faults.update(result.faults)
        self.outcomes.update(result.outcomes)
        self.situations.update(result.situations)

    def merge(self, other: Tally) -> None:
        self.seeds += other.seeds
        self.requests += other.requests
        self.steps += other.steps
        self.virtual_s += other.virtual_s
        self.faults += other.faults
        self.outcomes += other.outcomes
        self.situations += other.situations
        self.failures |= other.failures
        self.stuck |= other.stuck

    @property
    def has_failed(self) -> bool:
        return bool(self.failures or self.stuck)


def play_batch(seeds: range, ignored: Set[str] = frozenset()) -> Tally:
    """Play the seeds up to the first that fails. The ignored situations are not looked for."""
    tally = Tally()
    for seed in seeds:
        try:
            result = play(seed, ignored=ignored)
        except Stuck as error:
            tally.stuck[seed] = str(error)
            break
        tally.add(result)
        if result.error is not None:
            tally.failures[seed] = f"{type(result.error).__name__}: {result.error}"
            break
    return tally


def run(seeds: range, ends_at: float, cores: int, report: Callable[[Tally], None]) -> Tally:
    """Play the seeds, as many as there is time for, and stop soon after the first failure."""
    total = Tally()
    batches = (seeds[first : first + BATCH] for first in range(0, len(seeds), BATCH))
    with ProcessPoolExecutor(cores, get_context("spawn"), collect_garbage_rarely) as pool:
        pending: set[Future[Tally]] = set()
        while True:
            while len(pending) < 2 * cores and not total.has_failed and monotonic() < ends_at:
                batch = next(batches, None)
                if batch is None:
                    break
                ignored = {name for name, count in total.situations.items() if count >= OFTEN}
                pending.add(pool.submit(play_batch, batch, ignored))
            if not pending:
                return total
            done, pending = wait(pending, return_when=FIRST_COMPLETED)
            for future in done:
                total.merge(future.result())
            report(total)


def collect_garbage_rarely() -> None:
    """Make the garbage collector run rarely. Nearly all that a seed allocates lives until the seed
    ends, so most collections find nothing."""
    gc.freeze()
    gc.set_threshold(50_000, 2, 2)


def usable_cores() -> int:
    return os.process_cpu_count() or 1
