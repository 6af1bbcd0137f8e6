"""Measure workers with --concurrency beside uvicorn and gunicorn. It needs Linux, wrk and the
extra ``bench``. uvicorn uses uvloop if that is installed, unless UVICORN_LOOP=asyncio is set.

Each server has the same number of workers, and the clients share the cores with them. This project
runs with --concurrency, and gunicorn with as many --threads.

Rates: the servers take turns. The figures are medians, with the range of the rounds' ratios. wrk
sends the HTTP requests. For the calls, threads share one Client.

Kills: threads send both kinds of requests in turn, and wait for the end of each. Each HTTP request
has a connection of its own. If no worker has loaded the code, a kill is left out.

Streams: the figures are for all processes of a server, with a concurrency of 1,020. Memory is the
growth of their anonymous Pss, without the kernel's socket buffers. 20 streams are opened before,
and count only for the CPU. A stream takes one descriptor, in the gateway. The gateway uses a third
of its limit for connections, so 1,000 streams need a hard limit above 3,000.
"""

import argparse
import os
import platform
import shutil
import signal
import sys
from importlib.util import find_spec

from tests.support.measured_processes import PeerFailed
from tests.tools.benchmarks.concurrency import kills, rates, streams
from tests.tools.benchmarks.concurrency.servers import Setting

ROWS = {
    row.__name__: row
    for row in (rates.asgi, rates.wsgi, rates.function, rates.trivial, kills.kills, streams.streams)
}


def main() -> int:
    """Print the rows. Return 1 if one of them could not be measured."""
    arguments = vars(_parser().parse_args())
    names = arguments.pop("rows")
    setting = Setting(**arguments)
    if shutil.which("wrk") is None or not all(map(find_spec, ("gunicorn", "flask", "fastapi"))):
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # stop the servers
    print(_conditions(setting))
    exit_code = 0
    for name in names:
        print(f"\n{name}: {ROWS[name].__doc__}", flush=True)
        try:
            for line in ROWS[name](setting):
                print(f"  {line}", flush=True)
        except PeerFailed as error:
            print(f"  failed: {error}", flush=True)
            exit_code = 1
    return exit_code


def _conditions(setting: Setting) -> str:
    loop = os.environ.get("UVICORN_LOOP") or ("uvloop" if find_spec("uvloop") else "asyncio")
    return (
        f"Python {platform.python_version()}, {os.cpu_count()} processors, load "
        f"{os.getloadavg()[0]:.1f}; {setting.workers} workers, {setting.clients} clients; "
        f"uvicorn with {loop}"
    )


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.concurrency",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=[*ROWS], help="only these")
    for flag, field, text in (
        ("--workers", "workers", "processes of each server"),
        ("--clients", "clients", "requests in flight, and the concurrency of each worker"),
        ("--rounds", "rounds", "turns of each server"),
        ("--seconds", "turn_s", "length of a turn"),
        ("--kills", "kills", "workers that are killed in each server"),
    ):
        default = getattr(Setting, field)
        parser.add_argument(flag, dest=field, type=_count, default=default, metavar="N", help=text)
    return parser


def _count(text: str) -> int:
    if not text.isdigit() or int(text) < 1:
        raise argparse.ArgumentTypeError("it must be a whole number, at least 1")
    return int(text)


if __name__ == "__main__":
    sys.exit(main())
