"""Run other ZeroMQ libraries as clients and as workers of real clusters.

Every hundredth request has its worker killed with SIGKILL. Each library also works on one job that
outlasts the heartbeat timeout. The exit code is 1 if a reply is wrong or lost.
"""

import argparse
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.faults.interop import peers, runs

ROW = "{:<28} {:<7} {:>6} {:>6} {:>5} {:>6}"


def parse(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.faults.interop", description=__doc__)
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
    parser.add_argument("--jobs", type=int, default=2, help="runs side by side (default: 2)")
    options = parser.parse_args(arguments)
    if not (options.libzmq or options.czmq or options.jeromq or options.zeromq_js):
        parser.error("name at least one library, for example: --libzmq libzmq.so.5")
    if options.requests < runs.KILL_EVERY:
        parser.error(f"--requests must be at least {runs.KILL_EVERY}, so that a worker is killed")
    return options


def commands(options, directory):
    """Yield the path of each library, and the command of its peer."""
    yield from ((path, peers.c_command("libzmq", path)) for path in options.libzmq)
    yield from ((path, peers.c_command("czmq", path)) for path in options.czmq)
    yield from ((path, peers.java_command(path, directory)) for path in options.jeromq)
    yield from ((path, peers.node_command(path)) for path in options.zeromq_js)


def play(path, command, role, requests):
    """Run one library in one role, and print its row. Return False if it fails."""
    tally, has_ended = runs.Tally(path), True
    run = runs.as_client if role == "client" else runs.as_worker
    with tempfile.TemporaryDirectory() as directory:
        try:
            run(command, requests, Path(directory), tally)
        except (OSError, AssertionError) as error:
            print(f"{path} as {role} stopped: {error}")
            has_ended = False
    figures = tally.right, tally.wrong, requests - tally.right - tally.wrong, tally.kills
    print(ROW.format(tally.library, role, *figures) + "\n", end="", flush=True)
    return has_ended and tally.right == requests


def main(arguments=None):
    options = parse(arguments)
    print(ROW.format("LIBRARY", "ROLE", "RIGHT", "WRONG", "LOST", "KILLS"))
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(options.jobs) as threads:
        plays = [
            threads.submit(play, path, command, role, options.requests)
            for path, command in list(commands(options, directory))
            for role in ("client", "worker")
        ]
        return int(not all(one.result() for one in plays))


if __name__ == "__main__":
    sys.exit(main())
