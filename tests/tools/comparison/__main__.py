"""``python -m tests.tools.comparison``: this project, HAProxy and NGINX under load and SIGKILL.

All have the same functions, routes, weights and keys, 8 workers, and 100 requests a second. They
take turns. Each turn has one load without kills, and one in which a worker is killed every second.
The figures are medians of the rounds.

Behind the proxies, each worker is a gunicorn with one sync worker and --preload. HAProxy has
"maxconn 1", "retry-on conn-failure empty-response response-timeout" and "option redispatch 1".
NGINX has "max_fails=0" and "proxy_next_upstream error timeout non_idempotent". The rest is in
configurations.py.
"""

import argparse
import signal
import sys

from tests.tools.comparison import programs, table
from tests.tools.comparison.clusters import CLUSTERS
from tests.tools.comparison.runs import Figures, measure


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.comparison", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="runs of each cluster (3)")
    parser.add_argument("--seconds", type=float, default=30, help="length of each load (30)")
    arguments = parser.parse_args()
    if arguments.rounds < 1 or arguments.seconds < 1:
        parser.error("--rounds and --seconds must be at least 1")
    if steps := programs.missing():
        print(f"The comparison needs more programs: {steps}", file=sys.stderr)
        return 2
    # With an exception, everything that runs is stopped on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    rounds: dict[str, list[Figures]] = {name: [] for name in CLUSTERS}
    for number in range(arguments.rounds):
        for name, open_cluster in CLUSTERS.items():
            with open_cluster() as running:
                figures = measure(running, arguments.seconds, seed=number)
            print(f"round {number + 1}, {name}: {figures}", file=sys.stderr, flush=True)
            rounds[name].append(figures)
    print("\n".join([*table.lines(rounds), "", table.LEGEND]), end="")
    return int(not all(figures.killed for each in rounds.values() for figures in each))


if __name__ == "__main__":
    sys.exit(main())
