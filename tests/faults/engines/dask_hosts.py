"""Run a cluster on a real Dask cluster of three hosts, and change both under load.

The hosts are network namespaces, which need root. The exit code is 1 if a request is lost, and 2
if this machine cannot make hosts.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from balancer.protocol.control.queries import ask
from balancer.protocol.control.readiness import IN_ROTATION
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.stream import TIMEOUTS, stream
from tests.support.handlers import jobs
from tests.support.load import Load, plain_sender
from tests.support.machines.dask_commands import runs_handler, scheduler_command, worker_command
from tests.support.machines.network import Network, why_unavailable
from tests.support.waiting import wait_until

RATE_PER_S = 50
_RETIRE = """
import sys
from distributed import Client
with Client(sys.argv[1]) as client:
    [address] = [one for one in client.nthreads() if f"//{sys.argv[2]}:" in one]
    client.retire_workers([address])
"""


class DaskHosts:
    """A scheduler on ``head``, and a Dask worker on each host of ``pids``."""

    def __init__(self, network, folder):
        self._network, self._folder = network, folder
        self.head, self.pids = network.add_host(), {}
        self.scheduler = f"{self.head.address}:8786"
        log = folder / "scheduler.log"
        with log.open("w") as output:
            self.head.start(scheduler_command(self.head.address, 8786), cwd=folder, stderr=output)
        for _ in range(3):
            self.add()
        wait_until(lambda: log.read_text().count("Register worker") == 3)

    def add(self):
        host = self._network.add_host()
        command = worker_command(host.address, self.scheduler, self._folder / host.address)
        command = ["env", f"TMPDIR={self._folder}", *command]  # a vanished host leaves files
        self.pids[host] = host.start(command, cwd=self._folder, stderr=subprocess.DEVNULL).pid

    def remove(self, host):
        del self.pids[host]
        host.vanish()

    def retire(self, host):
        """Have Dask close the worker of this host, and wait until the host has no process."""
        self.head.run([sys.executable, "-P", "-c", _RETIRE, self.scheduler, host.address])
        wait_until(lambda: not host.pids(), what="the end of the retired Dask worker")
        del self.pids[host]

    def processes(self):
        return [pid for host, own in self.pids.items() for pid in host.pids() - {own}]

    def files(self):
        folders = [self._folder / host.address for host in self.pids]
        return [path for folder in folders for path in folder.glob("*/*/failover-*")]


@contextmanager
def step(name):
    began_at = time.monotonic()
    yield
    print(f"{name:<52}{time.monotonic() - began_at:5.1f} s", flush=True)


def workers_by_host(cluster, dask):
    up = [one["endpoint"] for one in cluster.look()["workers"] if one["state"] in IN_ROTATION]
    return {host: sum(f"//{host.address}:" in one for one in up) for host in dask.pids}


def change(cluster, dask, load):
    """Make each change, and wait until the hosts have the expected numbers of workers."""

    def settle(*expected):
        def is_settled():
            numbers = tuple(sorted(workers_by_host(cluster, dask).values()))
            return numbers == expected and sum(map(runs_handler, dask.processes())) == sum(expected)

        wait_until(is_settled, what=f"workers on the hosts: {expected}")

    def busiest_host():
        pid = load.pids[-1]
        return next(host for host in dask.pids if pid in host.pids())

    settle(0, 1, 1)
    with step("scale from 2 to 8"):
        ask(cluster.name, "scale", pool="work", workers=8)
        settle(2, 3, 3)
    with step("a host vanishes, until 8 workers serve again"):
        dask.remove(busiest_host())
        settle(4, 4)
    with step("a host joins, until it has its share"):
        dask.add()
        settle(2, 3, 3)
    with step("scale from 8 to 2"):
        ask(cluster.name, "scale", pool="work", workers=2)
        settle(0, 1, 1)
    with step("restart"):
        old = set(dask.processes())
        ask(cluster.name, "restart")
        wait_until(lambda: old.isdisjoint(dask.processes()))
        settle(0, 1, 1)
    with step("a Dask worker is retired, under calls with once"), calls_with_once(cluster):
        dask.retire(busiest_host())
        settle(1, 1)


@contextmanager
def calls_with_once(cluster):
    """Keep each worker busy during the block. Each call must be answered at its first attempt."""
    with (
        plain_sender(cluster.address) as send,
        Load(lambda _: send({"sleep_s": 0.1}, once=True, **TIMEOUTS)) as load,
    ):
        load.wait_for_more(4)
        yield
        load.wait_for_more(4)
    assert load.endings == {"200": load.sent}, load.endings
    assert not any(reply.tried for reply in load.replies)


def play(cluster, dask, folder):
    with stream(cluster.address, folder / "runs", RATE_PER_S) as load:
        with step("first answer"):
            wait_until(lambda: load.replies)
        change(cluster, dask, load)
    lost = load.sent - load.endings["200"]
    runs = Counter(run["name"] for run in load.record.every_run())
    repeated = runs.total() - len(runs)
    print(f"{load.sent} requests, {lost} lost, {repeated} run twice")
    assert lost == 0, load.endings
    assert repeated <= 3, "more than one for each worker of the host that vanished"
    assert len(dask.files()) == 2
    with step("kill -9 of the launcher, until the hosts are clean"):
        cluster.launcher.kill()
        wait_until(lambda: not dask.processes() and not dask.files())


def main():
    argparse.ArgumentParser(description=__doc__).parse_args()
    if reason := why_unavailable():
        print(f"Dask on several hosts is not tested: {reason}", file=sys.stderr)
        sys.exit(2)
    with tempfile.TemporaryDirectory() as directory, Network() as network:
        folder = Path(directory)
        (project := folder / "project").mkdir()
        shutil.copy(jobs.__file__, project)
        dask = DaskHosts(network, folder)
        arguments = ("jobs:work", "--on", f"dask://{dask.scheduler}", "-w", "2")
        cluster = LaunchedCluster(
            *arguments, cwd=project, prefix=dask.head.prefix, bind=f"ipc://{folder}/s"
        )
        cluster.start()
        try:
            play(cluster, dask, folder)
        except BaseException:
            print(cluster.log())
            raise
        finally:
            cluster.close()


if __name__ == "__main__":
    main()
