"""Measure a pool with a range of workers beside a fixed pool. It needs Linux. The exit code is 1
if a target is missed."""

import argparse
import os
import platform
import signal
import sys
from pathlib import Path

from tests.tools.benchmarks.scaling import burst, swing

SECONDS_MIN = 10


def main() -> int:
    arguments = _arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # stop the clusters
    print(
        f"Python {platform.python_version()}, "
        f"{os.cpu_count()} processors, load {os.getloadavg()[0]:.1f}"
    )
    if arguments.command == "burst":
        figures = burst.measure(arguments.rounds)
    else:
        seed = None if arguments.even else arguments.seed
        figures = swing.measure(arguments.seconds, seed, arguments.picture)
    print("", *figures, sep="\n")
    return 0 if all(figure.is_met for figure in figures) else 1


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.scaling", description=__doc__
    )
    commands = parser.add_subparsers(dest="command", required=True)
    bursts = commands.add_parser("burst", help=burst.__doc__)
    bursts.add_argument("--rounds", type=int, default=7, help="turns of each pool (7)")
    swings = commands.add_parser("swing", help=swing.__doc__)
    swings.add_argument("--seconds", type=float, default=300.0, help="length of the wave (300)")
    swings.add_argument("--picture", type=Path, metavar="FILE", help="draw the wave, as SVG")
    spacing = swings.add_mutually_exclusive_group()
    spacing.add_argument("--seed", type=int, default=1, help="of the random arrivals (1)")
    spacing.add_argument("--even", action="store_true", help="space the arrivals evenly instead")
    arguments = parser.parse_args()
    if arguments.command == "burst" and arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    if arguments.command == "swing" and arguments.seconds < SECONDS_MIN:
        parser.error(f"--seconds must be at least {SECONDS_MIN}")
    if arguments.command == "swing" and arguments.picture and not arguments.picture.parent.is_dir():
        parser.error(f"--picture: there is no folder {arguments.picture.parent}")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
