"""Find the functions of the product that no test reaches.

    python -m tests.tools.reached record LOG python -m pytest tests/unit/config
    python -m tests.tools.reached compare LOG

The command must use the same virtual environment. Recording adds to the log, and logs can be
concatenated. So after a new test, it is enough to record that test.
"""

import argparse
import sys
from pathlib import Path

from tests.support.processes import PROJECT
from tests.tools.reached.comparison import compare
from tests.tools.reached.recording import record


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--project", type=Path, default=PROJECT, help="default: this checkout")
    actions = parser.add_subparsers(dest="action", required=True)
    recording = actions.add_parser("record", help="run a command, and log what it reaches")
    recording.add_argument("log", type=Path)
    recording.add_argument("command", nargs=argparse.REMAINDER)
    comparing = actions.add_parser("compare", help="fail if the log lacks a function")
    comparing.add_argument("log", type=Path)
    options = parser.parse_args()
    if options.action == "compare":
        return compare(options.project, options.log)
    if not options.command:
        parser.error("record needs a command")
    return record(options.project.resolve(), options.log, options.command)


if __name__ == "__main__":
    sys.exit(main())
