"""``python -m tests.tools.benchmarks.bad_inputs``: a batch in an ``Executor`` and in Pebble.

Two workers get 300 calls that compute for 5 ms, 4 that hang until their timeout of 0.5 s, and 4
that crash. The script imports the function's module, which computes for 0.5 s. Each run is a new
program, which checks every result and every error, and is timed from its start to its exit. The
pools take turns. A time is the median of the rounds, and a ratio is the median of the rounds'
ratios. It needs the extra ``bench``.
"""

import argparse
import os
import subprocess
import sys
import time
from statistics import median

from tests.support.measured_processes import deadline
from tests.support.processes import running
from tests.support.statistics_of_rounds import with_range

POOLS = ("Executor", "Pebble")
METHODS = ("fork", "spawn", "default")
RUN_MAX_S = 120


def seconds_of(pool: str, method: str) -> float:
    command = [sys.executable, "-m", f"{__package__}.batch", pool, method]
    began_at = time.perf_counter()
    # A wait with a timeout would poll, and so add up to 50 ms.
    with running(command) as batch, deadline(RUN_MAX_S, f"{pool} with {method}"):
        if batch.wait():
            raise subprocess.CalledProcessError(batch.returncode, command)
        return time.perf_counter() - began_at


def compare(method: str, rounds: int) -> None:
    seconds: dict[str, list[float]] = {pool: [] for pool in POOLS}
    for number in range(rounds):
        for pool in reversed(POOLS) if number % 2 else POOLS:
            seconds[pool].append(seconds_of(pool, method))
    times = ", ".join(f"{pool} {median(seconds[pool]):.2f} s" for pool in POOLS)
    speeds = [there / here for here, there in zip(*seconds.values(), strict=True)]
    print(f"{method}: {times}, speed {with_range(speeds)} times Pebble's", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="measurements for each median")
    parser.add_argument("--only", choices=METHODS, help="measure only this start method")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    # An installed package is compiled. These first runs compile what is not.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    for pool in POOLS:
        seconds_of(pool, "fork")
    for method in [options.only] if options.only else METHODS:
        compare(method, options.rounds)


if __name__ == "__main__":
    main()
