"""``python -m tests.tools.benchmarks.clients``: compare our clients with a bare pyzmq DEALER.

All send echoes of 100 bytes to the same cluster of 4 workers, in short turns. Each turn of a client
lies beside one of the bare socket with the same number of requests in flight.
"""

import argparse
from collections import defaultdict
from contextlib import ExitStack
from statistics import median, quantiles

from tests.tools.benchmarks.contestants import Running, Setting, client_load, started_cluster
from tests.tools.benchmarks.plans import Plan

METHODS = {
    "Client.call": ("client", 1),
    "Client.map": ("client", 64),
    "Client.submit": ("submit", 64),
    "AsyncClient.map": ("async", 64),
}
"""The way of the load, and the number of requests in flight."""


def compare(rounds: int, plan_s: float, requests_max: int = 1_000_000) -> list[str]:
    """Return the lines of a table with the medians of the rounds."""
    rates, cpus_us = defaultdict(list), defaultdict(list)
    with started_cluster(Setting()) as cluster, ExitStack() as stack:
        loads = {
            way: Running(stack.enter_context(client_load(cluster.address, way)))
            for way in ("bare", "client", "submit", "async")
        }
        for number in range(rounds):
            for method, (ours, in_flight) in METHODS.items():
                for way in (ours, "bare") if number % 2 else ("bare", ours):
                    outcome = loads[way].run(Plan(in_flight, plan_s, requests_max=requests_max))
                    rates[method, way].append(outcome.answered / outcome.elapsed_s)
                    cpus_us[method, way].append(
                        sum(outcome.cpu_s.values()) / outcome.answered * 1e6
                    )
    lines = [f"{'':16}in flight    req/s     bare  ratio  quartiles  client's CPU    bare"]
    for method, (ours, in_flight) in METHODS.items():
        pairs = zip(rates[method, ours], rates[method, "bare"], strict=True)
        low, ratio, high = quantiles([rate / bare for rate, bare in pairs], method="inclusive")
        lines.append(
            f"{method:16}{in_flight:9}{median(rates[method, ours]):9,.0f}"
            f"{median(rates[method, 'bare']):9,.0f}{ratio:7.2f}{low:6.2f}-{high:.2f}"
            f"{median(cpus_us[method, ours]):11.0f} µs{median(cpus_us[method, 'bare']):5.0f} µs"
        )
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.clients", description=__doc__
    )
    parser.add_argument("--rounds", type=int, default=80, help="at least 2 (default: 80)")
    parser.add_argument("--seconds", type=float, default=0.25, help="of a turn (default: 0.25)")
    arguments = parser.parse_args()
    if arguments.rounds < 2:
        parser.error("--rounds must be at least 2")
    print("\n".join(compare(arguments.rounds, arguments.seconds)))


if __name__ == "__main__":
    main()
