"""Put a load on a real cluster, inject faults, and report what the clients saw.

Each row has a cluster of its own. The exit status is 1 if a row has a problem: a request that did
not get its answer, a latency above the row's limit, or a cluster that did not recover.
"""

import argparse
import os
import random
import sys

from tests.tools.load_under_faults.measurement import Figures, measure
from tests.tools.load_under_faults.report import HEADING, line, problems
from tests.tools.load_under_faults.rows import ROWS, WORKERS, Row


def main() -> int:
    arguments = _arguments()
    # An installed package is compiled. Without its bytecode, a worker needs twice as long to start.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    workers = f"{WORKERS} workers unless --help says otherwise"
    print(f"{arguments.seconds:g} s a row on {workers}, seed {arguments.seed}\n{HEADING}")
    measured: dict[str, Figures] = {}
    has_problem = False
    for row in _with_baselines(arguments.rows):
        figures = measure(row, arguments.seconds, arguments.seed, has_preload=arguments.preload)
        measured[row.name] = figures
        baseline = measured[row.baseline] if row.baseline else None
        has_problem |= bool(problems(row, figures, baseline))
        print(line(row, figures, baseline), flush=True)
    return 1 if has_problem else 0


def _with_baselines(names: list[str]) -> list[Row]:
    """Return these rows and those that they are compared with, in the order of the table."""
    wanted = {*names, *(ROWS[name].baseline for name in names)}
    return [row for row in ROWS.values() if row.name in wanted]


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.load_under_faults",
        description=__doc__,
        epilog="\n".join(
            f"{row.name:24} {row.description}; {row.traffic}" for row in ROWS.values()
        ),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=[*ROWS], metavar="ROW")
    parser.add_argument("--seconds", type=float, default=12.0, help="the length of a row (12)")
    parser.add_argument("--preload", action="store_true", help="fork the workers of every row")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    arguments = parser.parse_args()
    for name in arguments.rows:
        needed_s = max((fault.at_s for fault in ROWS[name].faults), default=0.0)
        if arguments.seconds <= needed_s:
            parser.error(f"--seconds must be above {needed_s:g} for the row {name}")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
