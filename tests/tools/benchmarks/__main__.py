"""``python -m tests.tools.benchmarks``: what the balancer costs, and its peers beside it.

The contestants take turns, and another one begins each round. A figure is the median of the rounds.
A ratio is the median of the rounds' ratios, so it can differ from the quotient of two medians.

In the row echo, one client sends requests of 100 bytes, which 4 workers return. It keeps a fixed
number in flight for 0.8 s. The pools of processes get their load inside their own process. With one
in flight, their caller waits for each answer. multiprocessing.Pool hands out many requests at once.
CPU is the processor time of all processes, the client included.

The row key compares a cluster with and without CURVE to its client (key, cluster), and with and
without CURVE to workers on tcp (tcp+key, tcp). A client with a key passes through a gateway.
"""

import argparse
import json
import os
import platform
import signal
import sys
import time
from typing import Any

from tests.tools.benchmarks import report, table
from tests.tools.benchmarks.contestants import usable
from tests.tools.benchmarks.rounds import Results, Scale, play
from tests.tools.benchmarks.rows import rows_of_cost, rows_of_echo, rows_of_growth, rows_of_work

ROWS = {
    row.name: row
    for rows in (rows_of_echo.ROWS, rows_of_work.ROWS, rows_of_growth.ROWS, rows_of_cost.ROWS)
    for row in rows
}
QUICK = Scale(seconds_factor=0.25, workers_max=16, idle_clients=500)


def main() -> int:
    """Measure, and print; the exit status is 1 if a contestant failed or a row is empty."""
    arguments = _arguments()
    # Whatever ends us, what we have started is stopped on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    began_at = time.monotonic()
    contestants, missing = usable()
    say = sys.stderr if arguments.json else sys.stdout
    print(f"{_machine()}\n\n{table.LEGEND}", file=say)
    print("".join(f"left out: {line}\n" for line in missing), file=say)
    all_results: dict[str, Results] = {}
    for name in _names(arguments):
        rounds = arguments.rounds or (1 if arguments.quick else None)
        results = play(ROWS[name], contestants, rounds, QUICK if arguments.quick else Scale())
        all_results[name] = results
        print("\n".join(table.lines(results)) + "\n", file=say, flush=True)
    print(f"took {time.monotonic() - began_at:.0f} s", file=say)
    if arguments.json:
        print(json.dumps(_words(list(all_results.values()), missing), indent=1))
    return int(any(one.troubles or not one.values for one in all_results.values()))


def _words(all_results: list[Results], missing: list[str]) -> dict[str, Any]:
    rows = [report.to_words(results) for results in all_results]
    return {"machine": _machine(), "left_out": missing, "rows": rows}


def _machine() -> str:
    load = os.getloadavg()[0]
    return (
        f"Python {platform.python_version()}, {os.cpu_count()} processors, "
        f"load {load:.1f} before we begin"
    )


def _names(arguments: argparse.Namespace) -> list[str]:
    chosen: str | None = arguments.rows
    if chosen:
        return chosen.split(",")
    return [name for name, row in ROWS.items() if row.is_default]


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.benchmarks", description=__doc__)
    parser.add_argument(
        "--quick",
        action="store_true",
        help="a rough idea, within 90 s: short, one round, no large pools",
    )
    parser.add_argument("--json", action="store_true", help="print JSON, the tables to stderr")
    parser.add_argument("--rows", help=f"only these, with commas: {', '.join(ROWS)}")
    parser.add_argument("--rounds", type=int, help="turns of each contestant (3; long rows 1)")
    arguments = parser.parse_args()
    if unknown := set((arguments.rows or "").split(",")) - {"", *ROWS}:
        parser.error(f"no rows of ours: {', '.join(sorted(unknown))}")
    if arguments.rounds is not None and arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
