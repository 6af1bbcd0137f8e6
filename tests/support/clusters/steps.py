"""Steps that the tests of real clusters share."""

import os
import shutil
import signal
from contextlib import contextmanager, suppress
from pathlib import Path

from balancer.protocol.control.queries import NotRunning
from tests.support.waiting import NEVER_S, wait_until

WORK = "tests.support.handlers.jobs:work"
NEVER_MS = int(NEVER_S * 1000)


def full_status(cluster):
    """Return a status with the balancer's part, which is missing if the balancer is slow."""

    def look():
        with suppress(NotRunning):
            status = cluster.look()
            return status["totals"] and status

    return wait_until(look, what="the balancer answers")


def totals(cluster):
    return full_status(cluster)["totals"]


def balancer_pid(cluster):
    return full_status(cluster)["cluster"]["balancer_pid"]


def worker_pids(cluster):
    return {worker["name"]: worker["pid"] for worker in cluster.look()["workers"]}


def wait_until_all(cluster, state):
    wait_until(
        lambda: {worker["state"] for worker in cluster.look()["workers"]} == {state},
        what=f"all workers are {state}",
    )


def wait_for_queue(cluster, length):
    wait_until(lambda: full_status(cluster)["queue"]["length"] == length, what=f"{length} queued")


def ask_every_worker(cluster, client, gate):
    """Keep all workers busy at the same time, and return their replies."""
    gate.close()
    numbers = [client.send({"until": gate.path}) for _ in worker_pids(cluster)]
    wait_until_all(cluster, "busy")
    gate.open()
    return [client.reply(number) for number in numbers]


def hang(client, record, deed="spin", **header):
    """Let the first try of a request hang until its timeout, and return the reply.

    A worker does not begin a try that has already timed out, so the request may need repeating.
    """

    def ask():
        job = {"do": deed, "tries": 1, "record": record.path}
        reply = client.ask(job, try_timeout_ms=500, **header)
        return any(run["attempt"] == 1 for run in record.runs()) and reply

    return wait_until(ask, what="a worker begins the request in time")


@contextmanager
def paused(pid):
    """Stop all threads of the process for the length of the block."""
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(lambda: _is_stopped(pid), what=f"process {pid} is stopped")
        yield
    finally:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def _is_stopped(pid):
    stats = (path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/stat"))
    return all(stat.rpartition(")")[2].split()[0] == "T" for stat in stats)


def remove_directory(path):
    """Remove a directory in one step. A launcher writes its missing files again each second, so a
    plain ``rmtree`` may find that the directory is not empty."""
    shutil.rmtree(path.rename(path.with_name(f"{path.name}.gone")))
