"""``python -m tests.faults.mutants``: plant every bug of the table; all must be caught."""

import argparse
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from time import monotonic

from tests.faults.mutants.planting import (
    Catch,
    DoesNotApply,
    NoVerdict,
    hunt,
    prepare_process,
    remember,
)
from tests.faults.mutants.table import MUTANTS
from tests.faults.simulation.campaign import usable_cores

SEEDS = 5000


def main(words: Sequence[str] | None = None) -> int:
    arguments = _arguments(words)
    mutants = [mutant for mutant in MUTANTS if arguments.only in mutant.name]
    began_at = monotonic()
    caught: dict[str, Catch] = {}
    failures = [] if mutants else [f"no mutant has {arguments.only!r} in its name"]
    with ProcessPoolExecutor(usable_cores(), get_context("spawn"), prepare_process) as pool:
        hunts = [(mutant, pool.submit(hunt, mutant, arguments.seeds)) for mutant in mutants]
        for mutant, future in hunts:
            title = f"{mutant.file:30} {mutant.name:70}"
            try:
                catch = future.result()
            except (DoesNotApply, NoVerdict) as error:
                failures.append(f"{title} {type(error).__name__}: {error}")
                continue
            if catch.checker is None:
                failures.append(f"{title} SURVIVED")
            else:
                caught[mutant.name] = catch
                print(f"{title} seed {catch.seed:4}  {catch.checker}", flush=True)
    if arguments.remember:
        remember(caught, MUTANTS)
    summary = f"{len(caught)} of {len(mutants)} caught in {monotonic() - began_at:.0f} s"
    print(*failures, summary, sep="\n")
    return int(bool(failures))


def _arguments(words: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.faults.mutants", description=__doc__)
    parser.add_argument("--seeds", type=int, default=SEEDS, help=f"at most for each ({SEEDS})")
    parser.add_argument("--only", default="", help="those with this text in their name")
    text = "write the seeds that were needed into seeds.txt, to be played first from now on"
    parser.add_argument("--remember", action="store_true", help=text)
    return parser.parse_args(words)


if __name__ == "__main__":
    sys.exit(main())
