"""Let a crowd of clients connect, flood and leave.

With TCP, there are twice as many clients as the balancer has file descriptors. At an ``ipc://``
address there are half as many, which is the limit in "Limits of libzmq" in the manual. Beyond it,
libzmq may abort.

The balancer must not end, a client that was there before must get every answer, and a new one must
be served afterwards.
"""

import argparse
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from multiprocessing import get_context

import psutil
import zmq

from balancer import Client
from balancer.system.process.descriptor_limit import raise_descriptor_limit
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import balancer_pid
from tests.support.ports import free_address
from tests.support.waiting import PATIENCE_S

REQUEST = b"\xc0"
STAY_S = 2.0
OWN_CLIENTS = 2
"""Besides the crowd: the early and the late one."""


def flood(address, clients, requests, rounds):
    """In each round, connect all clients at once, send without reading, and leave."""
    raise_descriptor_limit()
    for _ in range(rounds):
        context = zmq.Context()
        context.max_sockets = clients
        sockets = [context.socket(zmq.DEALER) for _ in range(clients)]
        for socket in sockets:
            socket.heartbeat_ivl, socket.heartbeat_timeout = 1000, 60_000
            socket.sndhwm = 0
            socket.connect(address)
        for socket in sockets:
            with suppress(zmq.Again):
                for _ in range(requests):
                    socket.send(REQUEST, zmq.NOBLOCK)
        time.sleep(STAY_S)
        context.destroy(0)


def run(address, descriptors, requests, rounds):
    """Print the figures, and return the problems."""
    is_tcp = address.startswith("tcp://")
    clients = 2 * descriptors if is_tcp else descriptors // 2 - OWN_CLIENTS
    limited = ("sh", "-c", f'ulimit -n {descriptors}; exec "$@"', "sh")
    options = "workers.demo:echo", "-w", "2", *LONG_TIMEOUTS
    with (
        LaunchedCluster(*options, bind=address, prefix=limited) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as early,
        ProcessPoolExecutor(1, get_context("spawn")) as pool,
    ):
        early.call("connected")
        balancer, outcomes, peak_bytes = psutil.Process(balancer_pid(cluster)), Counter(), 0
        crowd = pool.submit(flood, cluster.address, clients, requests, rounds)
        while not crowd.done():
            reply = early.send("still here")
            outcomes[reply.reason or reply.body] += 1
            with suppress(psutil.Error):
                peak_bytes = max(peak_bytes, balancer.memory_info().rss)
            time.sleep(0.02)
        crowd.result()
        with Client(cluster.address, timeout=PATIENCE_S) as late:
            assert [*late.map(["served"])] == ["served"]  # a map waits for room in the queue
        problems = [] if balancer_pid(cluster) == balancer.pid else ["the balancer has ended"]
        if is_tcp and "connection limit reached" not in cluster.log():
            problems.append("the clients have not reached the limit of connections")
    print(f"{address}: early client {dict(outcomes)}; the balancer's peak {peak_bytes >> 20} MiB")
    unexpected = outcomes.keys() - {"still here", "queue_full"}
    return problems + [f"the early client got {one}" for one in unexpected]


def main():
    parser = argparse.ArgumentParser("python -m tests.faults.crowd", description=__doc__)
    parser.add_argument("--descriptors", type=int, default=1024, help="the cluster's limit")
    parser.add_argument("--requests", type=int, default=500, help="of each client in a round")
    parser.add_argument("--rounds", type=int, default=5)
    options = vars(parser.parse_args())
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        addresses = free_address(), f"ipc://{folder}/clients"
        problems = [one for address in addresses for one in run(address, **options)]
    for problem in problems:
        print(f"FAILED: {problem}")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
