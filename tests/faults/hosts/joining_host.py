"""The row in which a host joins a running cluster, is deployed to, leaves, and is cut off."""

import subprocess
import sys
import time
from dataclasses import replace

from tests.faults.hosts.fault_rows import interrupt
from tests.faults.hosts.site import Worker
from tests.faults.hosts.verdict import judge
from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, wait_until

PORTS = range(6001, 6005)
MAX_RSS_BYTES = 100 << 20
_CONFIG = f"""
max_rss = "{MAX_RSS_BYTES >> 20}MiB"
[[pool]]
handler = "model:work"
workers = 1
policy = "round_robin"  # else one worker would answer nearly all requests
"""
_MODEL = """
import os
from pathlib import Path

from tests.faults.hosts import jobs

label = os.environ["SITE_HOST"] + "-" + str(6000 + int(os.environ["WORKER_NUMBER"]))
os.environ["SITE_WORKER"] = label
leak, leaked = Path(os.environ["SITE_FOLDER"], label + ".leak"), []


def work(request):
    if leak.exists():
        leak.unlink()
        leaked.append(b"x" * {leak_bytes})
    return jobs.work(request) | {{"process": [{version!r}, os.getpid()]}}
"""


class Machine:
    """A new host with its own copy of the code."""

    def __init__(self, site):
        self.site, self.host = site, site.network.add_host()
        self.project = site.folder / self.host.address
        self.project.mkdir()
        self.variables = {"SITE_FOLDER": str(site.folder), "SITE_HOST": self.host.address}
        self.variables["PYTHONPATH"] = str(PROJECT)
        self.write_code("old")

    def write_code(self, version):
        """Each version needs another length, or Python may use the bytecode of the last one."""
        code = _MODEL.format(version=version, leak_bytes=MAX_RSS_BYTES)
        (self.project / "model.py").write_text(code)


class Head(Machine):
    """Runs the cluster, which has one local worker and no endpoint at its start."""

    def start(self):
        (self.project / "cluster.toml").write_text(_CONFIG)
        self.cluster = LaunchedCluster(
            *("--config", "cluster.toml", *self.site.key_option),
            cwd=self.project,
            env=self.variables,
            bind=f"tcp://{self.host.address}:5555",
            prefix=self.host.prefix,
        )
        self.site.start_cluster(self.cluster, workers=1)

    def run(self, *words, exit_code=0):
        """Run a command beside the cluster, and return its output."""
        command = [*self.host.prefix, *run_cluster_command(*words, "--name", self.cluster.name)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_S)
        assert done.returncode == exit_code, done
        return done.stdout + done.stderr


class Box(Machine):
    """Runs a worker on each of ``PORTS``, with one command."""

    def __init__(self, site):
        super().__init__(site)
        self.workers = [Worker(site, self.host, port) for port in PORTS]

    def join(self, head):
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        options = ["-w", str(len(PORTS)), "--bind", f"tcp://*:{PORTS[0]}", *self.site.key_option]
        command = [
            "env",
            *variables,
            sys.executable,
            "-m",
            "balancer.worker",
            "model:work",
            *options,
        ]
        with open(self.site.folder / "box.log", "a") as log:
            self._process = self.host.start(command, cwd=self.project, stdout=log, stderr=log)
        head.run("endpoints", "work", f"tcp://{self.host.address}:{PORTS[0]}-{PORTS[-1]}")

    def leave(self, head):
        head.run("endpoints", "work")
        self._process.terminate()
        assert self._process.wait(PATIENCE_S) == 0
        wait_until(lambda: not self.host.pids(), what="the host has no process")

    def answering(self):
        """Return the version and the process id with which each worker answers from now on."""
        began_at = time.monotonic()
        self.site.wait_for_answers(self.workers)
        results = [one for one in self.site.results() if one["sent_at"] > began_at]
        latest = {one["worker"]: tuple(one["process"]) for one in results if one["worker"]}
        return {latest[worker.label] for worker in self.workers}


def _versions(processes):
    return {version for version, _ in processes}


def _deploy(head, box):
    """Deploy new code, and then code that cannot be imported on the joined host."""
    for machine in (head, box):
        machine.write_code("the new one")
    head.run("restart", "--wait")
    deployed = box.answering()
    assert _versions(deployed) == {"the new one"}, deployed
    (box.project / "model.py").write_text("import no_such_package")
    output = head.run("restart", "--wait", exit_code=1)
    assert "no_such_package" in output, output
    assert box.answering() == deployed, "broken code has ended a worker"
    box.write_code("the new one")


def _recycle(box):
    """Let all workers of the host pass ``max_rss`` at once."""
    before = box.answering()
    for worker in box.workers:
        worker.file("leak").touch()
    wait_until(lambda: before.isdisjoint(box.answering()), what="each worker is recycled")


def _check_that_no_call_has_failed(site):
    site.wait_for_open_requests()
    results = site.results()
    verdict = judge(results, site.runs())
    assert not verdict.problems(cut_off=0), verdict
    return len(results)


def join_and_leave(site):
    """No call may fail or run twice until the host has left. Then it joins again and is cut off."""
    head, box = Head(site), Box(site)
    head.start()
    site.start_load()
    wait_until(site.results, what="a first answer")
    box.join(head)
    assert _versions(box.answering()) == {"old"}
    _deploy(head, box)
    _recycle(box)
    box.leave(head)
    calm = _check_that_no_call_has_failed(site)
    box.join(head)
    site.wait_for_answers(box.workers)
    effect = interrupt(site, box.workers[:2], box.host.cut, box.host.heal)
    return replace(effect, cut_off=box.workers, note=f"none of {calm} failed until the host left")
