"""Run other ZeroMQ libraries as clients and as workers of real clusters.

Every hundredth request has its worker killed with SIGKILL. Each library also works on one job that
outlasts the heartbeat timeout. The exit code is 1 if a reply is wrong or lost.
"""

import argparse
import sys
import tempfile
from pathlib import Path

from tests.interop import peers, runs

ROW = "{:<28} {:<7} {:>6} {:>6} {:>5} {:>6}"


def parse(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.interop", description=__doc__)
    for flag, meaning in (
        ("--libzmq", "shared libraries of libzmq 2.1 or newer; Debian's is libzmq.so.5"),
        ("--czmq", "shared libraries of czmq; Debian's is libczmq.so.4"),
        ("--jeromq", "jar files; Debian's is /usr/share/java/jeromq.jar; needs JDK 17 or newer"),
        ("--zeromq-js", "directories node_modules/zeromq, from `npm install zeromq@6`"),
    ):
        parser.add_argument(
            flag, nargs="+", action="extend", default=[], metavar="PATH", help=meaning
        )
    parser.add_argument("--requests", type=int, default=1000, help="for each library and role")
    options = parser.parse_args(arguments)
    if not (options.libzmq or options.czmq or options.jeromq or options.zeromq_js):
        parser.error("name at least one library, for example: --libzmq libzmq.so.5")
    return options


def commands(options, directory):
    """Yield the path of each library, and the command of its peer."""
    yield from ((path, peers.c_command("libzmq", path)) for path in options.libzmq)
    yield from ((path, peers.c_command("czmq", path)) for path in options.czmq)
    yield from ((path, peers.java_command(path, directory)) for path in options.jeromq)
    yield from ((path, peers.node_command(path)) for path in options.zeromq_js)


def main(arguments=None):
    options, has_failed = parse(arguments), False
    print(ROW.format("LIBRARY", "ROLE", "RIGHT", "WRONG", "LOST", "KILLS"))
    with tempfile.TemporaryDirectory() as directory:
        for path, command in commands(options, directory):
            for role, run in (("client", runs.as_client), ("worker", runs.as_worker)):
                tally = runs.Tally(path)
                try:
                    run(command, options.requests, Path(directory), tally)
                except (OSError, AssertionError) as error:
                    print(f"{path} as {role} stopped: {error}")
                    has_failed = True
                has_failed |= tally.right != options.requests
                lost = options.requests - tally.right - tally.wrong
                figures = tally.right, tally.wrong, lost, tally.kills
                print(ROW.format(tally.library, role, *figures), flush=True)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
