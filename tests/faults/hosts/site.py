"""Start balancers, workers and a client on the hosts of one network, with the commands of users."""

import json
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager

from balancer.protocol.net.keys.curve import new_secret
from tests.support.cluster import LaunchedCluster
from tests.support.machines.key_files import write_keys
from tests.support.waiting import PATIENCE_S, wait_until

HANDLER = "tests.faults.hosts.jobs:work"


class Worker:
    """A worker that listens on its host."""

    def __init__(self, site, host, port):
        self.site, self.host, self.port = site, host, port
        self.label = f"{host.address}-{port}"
        self.endpoint = self.bind = f"tcp://{host.address}:{port}"

    def file(self, suffix):
        return self.site.folder / f"{self.label}.{suffix}"

    def command(self):
        variables = [f"SITE_FOLDER={self.site.folder}", f"SITE_WORKER={self.label}"]
        options = ["--bind", self.bind, *self.site.key_option]
        return ["env", *variables, sys.executable, "-m", "balancer.worker", HANDLER, *options]

    def start(self):
        with open(self.file("log"), "w") as log:
            self.process = self.spawn(stdout=log, stderr=log)

    def spawn(self, **options):
        return self.host.start(self.command(), **options)

    def is_listening(self):
        log = self.file("log").read_text()
        assert self.process.poll() is None, f"{self.label} has ended: {log}"
        return self.bind in log

    @contextmanager
    def holding(self, once):
        """Keep the worker inside of a request with or without ``once``. Yield its process id."""
        hold, pid = self.file(f"hold-{once}"), self.file("pid")
        pid.write_text("")
        hold.touch()
        yield int(wait_until(pid.read_text, what=f"{self.label} has a request"))
        hold.unlink()


def start_workers(workers):
    """Start the workers, wait until they listen, and return them."""
    for worker in workers:
        worker.start()
    for worker in workers:
        wait_until(worker.is_listening, what=f"{worker.label} listens")
    return workers


class Site:
    """The programs of one row. They end with ``stack``."""

    def __init__(self, network, folder, stack):
        self.network, self.folder, self._stack = network, folder, stack
        self.key = write_keys(folder / "cluster.key", new_secret())
        self.clusters = []
        self._load = None
        self.own_results = []
        """The results of a row that sends its requests itself."""

    @property
    def key_option(self):
        return ["--key", self.key] if self.key else []

    def add_workers(self, count=2):
        """Return running workers on a new host."""
        host = self.network.add_host()
        return start_workers([Worker(self, host, 6001 + number) for number in range(count)])

    def add_cluster(self, host, workers, bind=None, options=()):
        """Return a cluster that has all these workers in rotation."""
        config = self.folder / f"{host.address}.toml"
        endpoints = json.dumps([worker.endpoint for worker in workers])
        lines = ["[[pool]]", 'name = "remote"', 'policy = "round_robin"']
        config.write_text("\n".join([*lines, f"endpoints = {endpoints}"]))
        bind = bind or f"tcp://{host.address}:5555"
        arguments = "--config", str(config), *self.key_option, *options
        cluster = LaunchedCluster(*arguments, bind=bind, prefix=host.prefix)
        return self.start_cluster(cluster, len(workers))

    def start_cluster(self, cluster, workers):
        """Start the cluster, and return it when so many workers are in rotation."""
        cluster.start()
        self._stack.callback(cluster.close)
        self.clusters.append(cluster)
        cluster.wait_for_log("ready on")
        cluster.wait_for_workers(workers)
        return cluster

    def start_load(self, host=None, in_both_orders=False):
        """Start the client of all clusters, by default on a new host."""
        self.client_host = host or self.network.add_host()
        addresses = [cluster.address for cluster in self.clusters]
        orders = [addresses, addresses[::-1]] if in_both_orders else [addresses]
        command = [
            sys.executable,
            "-m",
            "tests.faults.hosts.load",
            self.key,
            *map(",".join, orders),
        ]
        with open(self.folder / "results", "w") as output:
            self._load = self.client_host.start(command, stdin=subprocess.PIPE, stdout=output)
        self._stack.callback(self._load.stdin.close)
        self._results, self._read_bytes = [], 0

    def results(self):
        """Return the results of the requests that have ended."""
        assert not self._load.poll(), "the client has failed"
        lines = (self.folder / "results").read_bytes()[self._read_bytes :].split(b"\n")[:-1]
        self._read_bytes += sum(len(line) + 1 for line in lines)
        self._results += map(json.loads, lines)
        return self._results

    def wait_for_open_requests(self):
        """Wait until each request that was sent before now has ended."""
        began_at = time.monotonic()
        later = wait_until(lambda: [one for one in self.results() if one["sent_at"] > began_at])
        earlier = set(range(later[0]["number"]))
        wait_until(lambda: earlier <= {one["number"] for one in self.results()})

    def stop_load(self):
        """Wait for the open requests, and return all results."""
        if self._load is None:
            return self.own_results
        self._load.stdin.close()
        self._load.wait(2 * PATIENCE_S)  # a request may take PATIENCE_S
        return self.results()

    def runs(self):
        """Return how often each request has begun to run."""
        texts = [file.read_text() for file in self.folder.glob("*.runs")]
        return Counter(int(number) for text in texts for number in text.split())

    def statuses(self):
        """Return what the balancers say about each endpoint."""
        return {one["endpoint"]: one for each in self.clusters for one in each.look()["workers"]}

    def wait_for_answers(self, workers):
        """Return the seconds until each worker has answered a request that is sent from now on."""
        began_at, labels = time.monotonic(), {worker.label for worker in workers}

        def have_answered():
            return labels <= {one["worker"] for one in self.results() if one["sent_at"] > began_at}

        wait_until(have_answered, what=f"answers from {sorted(labels)[:4]}")
        return time.monotonic() - began_at
