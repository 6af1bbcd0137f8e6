"""Fuzz the parsers with atheris, which you must install. It needs Linux and the extra test-system.

A harness goes on after a finding. An input that takes more than 1 s or 300 MiB is a finding, too.
FOLDER/NAME/found/ gets the input and the traceback of each, and the exit code is then 1. A later
run goes on with the inputs in FOLDER.
"""

import argparse
import sys
from concurrent.futures import ThreadPoolExecutor
from multiprocessing import get_context
from pathlib import Path

from tests.faults.fuzz.guided import NAMES
from tests.faults.fuzz.guided.one_harness import fuzz


def main():
    parser = argparse.ArgumentParser("python -m tests.faults.fuzz.guided", description=__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER")
    parser.add_argument("--seconds", type=int, default=180, help="of processor time for each (180)")
    parser.add_argument("--harnesses", nargs="+", choices=NAMES, default=NAMES)
    parser.add_argument("--jobs", type=int, default=2, help="harnesses that run side by side (2)")
    options = parser.parse_args()

    def exit_code_of(name):
        arguments = name, options.folder / name, options.seconds
        process = get_context("spawn").Process(target=fuzz, args=arguments)
        process.start()
        process.join()
        return process.exitcode

    with ThreadPoolExecutor(options.jobs) as pool:
        return any([*pool.map(exit_code_of, options.harnesses)])


if __name__ == "__main__":
    sys.exit(main())
