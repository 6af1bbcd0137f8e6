"""Play many seeds of the simulation, show what happens in one seed, or replay a tape.

The seeds are played on all cores. A failure is shortened to a few steps, and printed with the
command that replays it.
"""

import argparse
import math
import resource
import sys
from collections import Counter
from collections.abc import Sequence
from time import monotonic

from tests.faults.simulation.campaign import OFTEN, Tally, run, usable_cores
from tests.faults.simulation.report import shortest, tell
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.situations.situations import names
from tests.faults.simulation.tape import Recording, from_text
from tests.faults.simulation.watchdog import Stuck
from tests.faults.simulation.worlds.worlds import play, replay

_ALL_SITUATIONS_FROM = 20_000
"""A run of at least this many seeds fails unless it has reached every rare situation."""
_REPORT_EVERY_S = 5.0


def main(words: Sequence[str] | None = None) -> int:
    arguments = _arguments(words)
    if arguments.tape is not None:
        return show(replay(arguments.tape))
    if arguments.seed is not None:
        return show_seed(arguments.seed, is_shrunk=not arguments.whole)
    began_at = monotonic()
    seeds = range(arguments.start, arguments.start + arguments.seeds)
    cores = min(usable_cores(), arguments.cores)
    tally = run(seeds, began_at + 60 * arguments.minutes, cores, Progress(began_at))
    print_tally(tally, monotonic() - began_at)
    spent = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(f"{spent.ru_utime + spent.ru_stime:.0f} s of work on {cores} cores")
    return judge(tally, len(seeds))


def judge(tally: Tally, seeds: int) -> int:
    """Print the verdict of a run that was to play so many seeds, and return the exit status."""
    if tally.failures and not show_seed(min(tally.failures)):
        print(f"FAILED: the failure of seed {min(tally.failures)} does not replay")
    for seed, error in sorted((tally.failures | tally.stuck).items()):
        print(f"FAILED: seed {seed}: {error[:500]}")
        print(f"replay it with: python -m tests.faults.simulation --seed {seed}")
    if tally.has_failed:
        return 1
    if tally.seeds < seeds or not seeds:
        print(f"FAILED: only {tally.seeds} of {seeds} seeds were played")
        return 1
    print("no promise broken")
    never = sorted(set(names()) - tally.situations.keys())
    if never:
        print(f"never reached: {'; '.join(never)}")
    return int(bool(never) and tally.seeds >= _ALL_SITUATIONS_FROM)


def _arguments(words: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.faults.simulation", description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000, help="how many to play (1000)")
    parser.add_argument("--start", type=int, default=0, help="the first of them (0)")
    parser.add_argument("--minutes", type=float, default=math.inf, help="fail after so long")
    parser.add_argument("--cores", type=int, default=64, help="processes at most (all cores)")
    parser.add_argument("--seed", type=int, help="play this one, shrunk if it fails, and show it")
    parser.add_argument("--whole", action="store_true", help="show the seed as it is, not shrunk")
    parser.add_argument("--tape", type=_tape, help="replay a tape: its text, or @ and a file")
    return parser.parse_args(words)


def _tape(text: str) -> Recording:
    if text.startswith("@"):
        with open(text[1:], encoding="utf-8") as file:
            text = file.read()
    return from_text("".join(text.split()))


class Progress:
    """Prints the number of seeds played so far to stderr, every few seconds."""

    def __init__(self, began_at: float) -> None:
        self._began_at = began_at
        self._next_at = began_at + _REPORT_EVERY_S

    def __call__(self, tally: Tally) -> None:
        now = monotonic()
        if now >= self._next_at:
            self._next_at = now + _REPORT_EVERY_S
            speed = tally.seeds / (now - self._began_at)
            print(f"{tally.seeds} seeds, {speed:.0f}/s", file=sys.stderr, flush=True)


def print_tally(tally: Tally, took_s: float) -> None:
    print(
        f"{tally.seeds} seeds in {took_s:.1f} s ({tally.seeds / took_s:.0f}/s): "
        f"{tally.requests} requests, {tally.steps} steps, "
        f"{tally.virtual_s / 3600:.1f} h of virtual time"
    )
    _print_counts("outcomes", tally.outcomes)
    _print_counts("faults", tally.faults)
    rare = Counter({name: count for name, count in tally.situations.items() if count < OFTEN})
    print(f"{len(tally.situations) - len(rare)} situations were reached by {OFTEN} seeds or more")
    _print_counts("seeds with the other situations", rare)


def _print_counts(title: str, counts: Counter[str]) -> None:
    print(f"{title}: " + ", ".join(f"{name} {count}" for name, count in counts.most_common()))


def show_seed(seed: int, *, is_shrunk: bool = True) -> int:
    """Play the seed and print what happened. Return 1 if it fails."""
    try:
        result = play(seed)
        if is_shrunk and result.error is not None:
            short = shortest(result)
            result = short if short.error is not None else result  # the replay may not fail
    except Stuck as error:
        print(f"FAILED: seed {seed}: {error}")
        return 1
    return show(result)


def show(result: Result) -> int:
    """Print what happened. Return 1 if a promise was broken."""
    print("\n".join(tell(result)))
    return 0 if result.error is None else 1


if __name__ == "__main__":
    sys.exit(main())
