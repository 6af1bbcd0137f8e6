"""Try each number of file descriptors and of processes, from too few up to enough.

Each run must get a right answer, or fail within 30 s and name its cause. It must not abort, print a
traceback of the package, or leave a process. Only Python's own imports may fail in another way,
and libzmq may abort if it gets no thread. It needs Linux with util-linux. The limit of processes
also needs root.
"""

import argparse
import os
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import groupby

from balancer import Cluster
from balancer.protocol.net.keys.key_file import create_key_file
from tests.faults.shortages.runs import (
    RESOURCES,
    Limit,
    adopt_orphans,
    run_client_command,
    run_launcher,
    run_script,
)
from tests.faults.shortages.verdict import WORKS, Run, verdict
from tests.support.ports import free_address

SUBJECTS = ("launcher", "cluster", "executor", "client", "async_client", "client_command")
ADDRESSES = ("tcp", "ipc", "name", "key", "several")
FEWEST = {"descriptors": 3, "processes": 1}
MOST = 200
ENOUGH_IN_A_ROW = 5


def main() -> int:
    options = _parse_arguments()
    adopt_orphans()
    is_good = True
    for subject in options.subjects:
        for kind in options.addresses if "client" in subject else [""]:
            with ExitStack() as stack:
                run = _runner(subject, kind, options.user, stack)
                for lacking in options.limits:
                    title = ", ".join(filter(None, [subject, kind, lacking]))
                    is_good &= _report(title, _sweep(run, lacking, options))
    return 0 if is_good else 1


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m tests.faults.shortages", description=__doc__)
    parser.add_argument("--subjects", nargs="+", choices=SUBJECTS, default=SUBJECTS)
    parser.add_argument("--limits", nargs="+", choices=RESOURCES, default=[*RESOURCES])
    parser.add_argument(
        "--addresses", nargs="+", choices=ADDRESSES, default=ADDRESSES, help="those of the clients"
    )
    parser.add_argument("--counts", nargs="+", type=int, help="try only these numbers")
    parser.add_argument("--user", type=int, default=54421, help="a user id that has no process")
    parser.add_argument("--verbose", action="store_true", help="print the output of each run")
    options = parser.parse_args()
    if "processes" in options.limits and os.geteuid() != 0:
        parser.error("the limit of processes needs root: add --limits descriptors")
    return options


def _runner(subject: str, kind: str, user: int, stack: ExitStack) -> Callable[[Limit], Run]:
    """Return the function for one run."""
    if subject == "launcher":
        return run_launcher
    arguments = stack.enter_context(_cluster_for_client(kind, user)) if kind else []
    if subject == "client_command":
        return lambda limit: run_client_command(limit, *arguments)
    return lambda limit: run_script(limit, subject, *arguments)


@contextmanager
def _cluster_for_client(kind: str, user: int) -> Iterator[list[str]]:
    """Run a cluster that has no limit. Yield a client's addresses, and its key file if any."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o755)
        bind, key = free_address(), f"{folder}/key"
        options, arguments = {}, [bind]
        if kind == "ipc":
            bind = f"ipc://{folder}/socket"
            options, arguments = {"ipc_access": "everyone"}, [bind]
        elif kind == "name":  # getaddrinfo resolves this short form without a name server
            arguments = [bind.replace("127.0.0.1", "127.1")]
        elif kind == "several":
            arguments = [f"{free_address()} {bind}"]
        elif kind == "key":
            create_key_file(key)
            if os.geteuid() == 0:
                os.chown(key, user, user)
            options, arguments = {"key": key}, [bind, key]
        with Cluster("math:sqrt", workers=1, bind=bind, **options):
            yield arguments


def _sweep(
    run: Callable[[Limit], Run], lacking: str, options: argparse.Namespace
) -> Iterator[tuple[int, str, str]]:
    """Yield each number with the verdict and the output of its run, until several runs work."""
    good_in_a_row = 0
    for count in options.counts or range(FEWEST[lacking], MOST + 1):
        ended = run(Limit(lacking, count, options.user))
        outcome = verdict(ended, lacking)
        if options.verbose:
            print(f"--- {count} {lacking}: {outcome}\n{ended.output}", flush=True)
        yield count, outcome, ended.output
        good_in_a_row = good_in_a_row + 1 if outcome == WORKS else 0
        if good_in_a_row == ENOUGH_IN_A_ROW and not options.counts:
            return
    if not options.counts:
        yield MOST, "BAD: no number is enough", ""


def _report(title: str, runs: Iterator[tuple[int, str, str]]) -> bool:
    """Print a line for each stretch of equal outcomes. Return True if no run was bad."""
    is_good, show = True, partial(print, flush=True)
    for outcome, equal in groupby(runs, key=lambda run: run[1]):
        counts, _, outputs = zip(*equal, strict=True)
        show(f"{title} {counts[0]}{f' to {counts[-1]}' if counts[1:] else ''}: {outcome}")
        if outcome.startswith("BAD"):
            is_good = False
            for line in outputs[0].splitlines()[-12:]:
                show(f"    | {line[:200]}")
    return is_good


if __name__ == "__main__":
    sys.exit(main())
