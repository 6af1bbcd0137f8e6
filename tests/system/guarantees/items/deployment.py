"""A cluster with one kind of worker, and what its operator can do to it."""

import json
import os
import signal
from contextlib import ExitStack, suppress
from typing import NamedTuple

from balancer.protocol.net.keys.curve import new_secret
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, run_cluster_command
from tests.support.machines.key_files import write_keys
from tests.support.ports import free_address
from tests.support.processes import is_alive, process_tree, running
from tests.support.waiting import wait_until
from tests.system.guarantees.items import jobs


class Kind(NamedTuple):
    name: str
    options: tuple[str, ...] = ()
    lanes: int = 1
    is_remote: bool = False


KINDS = (
    Kind("local"),
    Kind("preloaded", ("--preload",)),
    Kind("lanes", lanes=3),
    Kind("stop_first", ("--stop-first",)),
    Kind("remote", is_remote=True),
)


class Deployment(ExitStack):
    """Its processes end with the ``with`` block. No time limit ends unless ``options`` say so."""

    def __init__(self, folder, kind, workers, options):
        super().__init__()
        self._folder, self._workers = folder, workers
        self._env = {"JOBS_FOLDER": str(folder)}
        self._handler = f"{jobs.__name__}:{'Async' if kind.lanes > 1 else 'Plain'}"
        self._endpoints = [free_address() for _ in range(workers) if kind.is_remote]
        self._key = write_keys(folder / "key", new_secret())
        self._arguments = (*self._pool(kind), *LONG_TIMEOUTS, *kind.options, *options)

    def _pool(self, kind):
        if not kind.is_remote:
            return self._handler, "-w", str(self._workers), "--concurrency", str(kind.lanes)
        config = self._folder / "cluster.toml"
        config.write_text(f'[[pool]]\nname = "far"\nendpoints = {json.dumps(self._endpoints)}\n')
        return "--config", str(config), "--key", self._key

    def start_cluster(self):
        cluster = LaunchedCluster(*self._arguments, env=self._env, bind=f"ipc://{self._folder}/s")
        self.cluster = self.enter_context(cluster)
        cluster.wait_for_workers(self._workers)

    def start_machine(self):
        """Start the remote workers, if this kind has any."""
        self._supervisors = []
        for address in self._endpoints:
            arguments = "worker", self._handler, "--bind", address, "--key", self._key
            process = running(run_cluster_command(*arguments), env=os.environ | self._env)
            self._supervisors.append(self.enter_context(process))
        self.callback(self.kill_machine)

    def kill_machine(self):
        while self._supervisors:
            supervisor = self._supervisors.pop()
            kill([supervisor.pid, *process_tree(supervisor.pid)])


def kill(pids):
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not any(map(is_alive, pids)), what="the end of the killed processes")
