"""A worker with a key, and a cluster that has it as its endpoint."""

import re
import subprocess
import sys
from contextlib import contextmanager

from balancer import Client
from balancer.protocol.net.keys.curve import new_secret
from tests.support.cluster import LaunchedCluster
from tests.support.cluster_logs import shown_file
from tests.support.machines.key_files import write_keys
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, wait_until

SECRET = new_secret()


class Worker:
    def __init__(
        self,
        folder,
        handler="tests.support.handlers.remote_worker_jobs:Jobs",
        secrets=(SECRET,),
        prefix=(),
        cwd=PROJECT,
        arguments=(),
    ):
        self.key, self._log = folder / "worker.key", folder / "worker.log"
        options = ["--key", write_keys(self.key, *secrets)] if secrets else []
        command = [sys.executable, "-m", "balancer.worker", handler, *arguments]
        self._shown_log = shown_file(self._log)
        self._shown_log.close()  # without ``with``, the worker belongs to one test
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [*prefix, *command, "--bind", "tcp://127.0.0.1:*", *options],
                cwd=cwd,
                stderr=log,
            )

    def __enter__(self):
        try:
            self.wait_for_log("is ready on")
        except BaseException:
            self.process.kill()
            raise
        self._shown_log.is_closed = False
        self.address, port = re.search(r" on (tcp://.*:(\d+))\n", self.log()).groups()
        self.port = int(port)
        return self

    def __exit__(self, *_):
        self.process.terminate()
        try:
            self.process.wait(PATIENCE_S)
        finally:
            self.process.kill()
            self._shown_log.close()

    def log(self):
        """Return the complete lines. Unbuffered, ``print`` writes the line feed separately."""
        text = self._log.read_text()
        return text[: text.rfind("\n") + 1]

    def wait_for_log(self, text, times=1):
        wait_until(lambda: self.log().count(text) >= times, what=f"{text!r} in the log")


@contextmanager
def cluster_for(folder, address, *options, secrets=(SECRET,)):
    """Start a cluster without waiting for it. Its client needs no key, because it uses ipc."""
    config, key = folder / "cluster.toml", folder / "cluster.key"
    endpoints = address if isinstance(address, list) else [address]
    config.write_text(f'[[pool]]\nname = "remote"\nendpoints = {endpoints}\n')
    options += ("--key", write_keys(key, *secrets)) if secrets else ()
    cluster = LaunchedCluster("--config", str(config), *options, bind=f"ipc://{folder}/s")
    cluster.key = key
    cluster.start()
    try:
        with Client(cluster.address, timeout=PATIENCE_S) as cluster.client:
            yield cluster
    finally:
        cluster.close()


@contextmanager
def linked(folder, *options, **worker_options):
    with (
        Worker(folder, **worker_options) as worker,
        cluster_for(folder, worker.address, *options) as cluster,
    ):
        wait_for_links(cluster, 1)
        yield worker, cluster


def wait_for_links(cluster, number):
    wait_until(lambda: cluster.log().count("is in rotation") >= number, what="a link")
