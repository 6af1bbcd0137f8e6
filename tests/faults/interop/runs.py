"""Use one library as a client or as workers of a real cluster, and judge every reply."""

import random
import time
from dataclasses import dataclass

import msgpack
import zmq

from tests.faults.interop.jobs import result_of
from tests.faults.interop.peers import Peer
from tests.support.clients import plain_client
from tests.support.cluster import LaunchedCluster
from tests.support.fakes.old_workers import LONG_JOB_S
from tests.support.ports import free_address
from tests.support.waiting import PATIENCE_S

KILL_EVERY = 100
OPTIONS = ("--try-timeout", f"{PATIENCE_S}s", "--deadline", f"{2 * PATIENCE_S}s")


@dataclass
class Tally:
    library: str
    right: int = 0
    wrong: int = 0
    kills: int = 0

    def judge(self, request, reply):
        """Count the reply. It is right if it has the result, and only a kill failed an attempt."""
        failures = [attempt["why"] for attempt in reply.get("tried", ())]
        expected = ["died"] if is_killing(request) else []
        if (reply["status"], reply.get("body"), failures) == (200, result_of(request), expected):
            self.right += 1
            self.kills += len(failures)
        else:
            self.wrong += 1
            print(f"request {request['number']}: failed attempts {failures}, {str(reply)[:300]}")


def is_killing(request):
    return request["number"] % KILL_EVERY == KILL_EVERY // 2


def requests(count):
    """Yield requests whose sizes cross the limits of short frames and of socket buffers."""
    for number in range(count):
        size_bytes = 300_000 if number % 75 == 0 else number % 400
        yield {"number": number, "data": random.Random(number).randbytes(size_bytes)}


def as_client(command, count, directory, tally):
    """Send the requests through the library to workers that the launcher starts."""
    kill_file = directory / "kill"
    cluster = LaunchedCluster("tests.faults.interop.jobs:handle", "--workers", "3", *OPTIONS)
    with Peer(command, "client", cluster.address) as client, cluster:
        tally.library = client.library
        for request in requests(count):
            if is_killing(request):
                cluster.wait_for_workers(2)
                kill_file.touch()
                request["kill_file"] = str(kill_file)
            client.send(msgpack.packb(request))
            tally.judge(request, msgpack.unpackb(client.receive()))


def as_worker(command, count, directory, tally):
    """Answer the requests through two workers on the library. The first request is a long job."""
    config, addresses = directory / "cluster.toml", [free_address(), free_address()]
    config.write_text(f"[[pool]]\nendpoints = {addresses}\n")
    with (
        Peer(command, "worker", addresses[0]) as first,
        Peer(command, "worker", addresses[1]) as second,
        LaunchedCluster("--config", str(config), *OPTIONS) as cluster,
        plain_client(cluster.address) as client,
    ):
        tally.library = first.library
        cluster.wait_for_workers(2)
        for request in requests(count):
            client.send(request)
            killed = _serve([first, second], client, must_kill=is_killing(request))
            tally.judge(request, client.receive())
            if killed is not None:
                killed.start()
                cluster.wait_for_workers(2)


def _serve(workers, client, must_kill):
    """Work until the client has a reply. Return the worker that was killed, or None."""
    killed = None
    while True:
        alive = {worker.fileno(): worker for worker in workers if worker is not killed}
        readable, _, _ = zmq.select([*alive, client.socket], [], [], PATIENCE_S)
        if not readable:
            raise TimeoutError(f"no task and no reply for {PATIENCE_S} s")
        if client.socket in readable:
            return killed
        worker = alive[readable[0]]
        request = msgpack.unpackb(worker.receive())
        if must_kill and killed is None:
            killed = worker
            worker.kill()
            continue
        if request["number"] == 0:
            time.sleep(LONG_JOB_S)
        worker.send(msgpack.packb(result_of(request)))
