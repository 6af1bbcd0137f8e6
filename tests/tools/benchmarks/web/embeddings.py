"""Measure MiniLM behind FastAPI in a cluster, and the same model loaded in uvicorn's workers.

It needs Linux, sentence-transformers, FastAPI and the model hub. The cluster runs the files of the
manual's section "A model behind your own application". Each server has 2 copies of the model, and
each copy has half of the cores. uvicorn makes no batches. It is measured with a def view, which
runs in threads, and with an async def view, which blocks the event loop.

32 callers share the cores with the servers. Each POST has one sentence and a new connection,
because lasting connections may all go to one worker of uvicorn. The servers take turns. A rate is
the median of the rounds, and a ratio is the median of the rounds' ratios, with their range.
Memory is the proportional set size of all processes after the rounds, so each server counts half
of the libraries that both have mapped.

Then each process with a model is killed once under load, while the other one is ready. uvicorn
serves the def view. A request is lost if it gets no 200; no caller tries again.
"""

import argparse
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path
from statistics import median
from typing import NamedTuple

import psutil

from tests.support.http import HttpClient
from tests.support.processes import PROJECT, is_alive, process_tree, python_path
from tests.support.statistics_of_rounds import with_range
from tests.support.waiting import wait_until
from tests.support.web import embedding_service as service
from tests.support.web.gateway import gateway
from tests.support.web.servers import other_server
from tests.support.web.steady_callers import steady_callers

CALLERS = 32
HEADERS = {"Authorization": service.LOGIN, "Content-Type": "application/json"}
COPIES = len(service.MODEL_WORKERS)
SENTENCES = (
    "A cat sleeps.",
    "How do I change the address on my last order?",
    "The train to the coast was late again, so we had dinner at the station and took a bus.",
)


class Server(NamedTuple):
    http: HttpClient
    pid: int
    ready_model_pids: Callable[[], list[int]]
    path: str = service.PATH

    def status_or_error(self, _method, text):
        body = {"input": SENTENCES[int(text.removeprefix("text-")) % len(SENTENCES)]}
        try:
            return self.http.post(self.path, body, **HEADERS).status
        except (OSError, HTTPException) as error:
            return repr(error)

    def wait_for_models(self, killed=()):
        wait_until(lambda: len({*self.ready_model_pids()} - {*killed}) == COPIES, what="the models")


@contextmanager
def both_servers(folder):
    def in_cluster():
        workers = map(ours.cluster.worker, service.MODEL_WORKERS)
        return [one["pid"] for one in workers if one["state"] in ("idle", "busy")]

    def in_uvicorn():
        return [pid for file in folder.glob("*.loaded") if is_alive(pid := int(file.stem))]

    service.save_files(folder)
    env = os.environ | {
        "API_KEY": service.API_KEY,
        "PYTHONPATH": python_path(PROJECT),
        "OMP_NUM_THREADS": str(max(1, os.process_cpu_count() // COPIES)),
        "TOKENIZERS_PARALLELISM": "false",
        "HF_HUB_DISABLE_PROGRESS_BARS": "1",
        # With less, uvicorn may kill a worker during the import. It may also take this long to
        # replace a dead one.
        "UVICORN_TIMEOUT_WORKER_HEALTHCHECK": "15",
    }
    options = {"cwd": folder, "env": env, "bind": f"ipc://{folder}/socket"}
    with (
        gateway(*service.OPTIONS, "--app", "web:app", workers=2 * COPIES, **options) as ours,
        other_server(
            "uvicorn", f"{__package__}.embeddings_in_uvicorn:app", COPIES, folder, env
        ) as other,
    ):
        uvicorn = Server(other, other.pid, in_uvicorn)
        uvicorn.wait_for_models()
        yield Server(ours, ours.cluster.launcher.pid, in_cluster), uvicorn


def answers_per_s(server, seconds):
    started_at = time.monotonic()
    with steady_callers(server.status_or_error, CALLERS) as outcomes:
        time.sleep(seconds)
    if failures := {status for *_, status in outcomes} - {200}:
        sys.exit(f"requests have failed without a kill: {failures}")
    return len(outcomes) / (time.monotonic() - started_at)


def memory_mb(server):
    return sum(psutil.Process(pid).memory_full_info().pss for pid in process_tree(server.pid)) / 1e6


def lost_in_kills(server):
    """Yield the number of lost requests for each kill."""
    killed = []
    for pid in server.ready_model_pids():
        server.wait_for_models(killed)
        with steady_callers(server.status_or_error, CALLERS) as outcomes:
            outcomes.wait_for_more(2 * CALLERS)
            os.kill(pid, signal.SIGKILL)
            killed.append(pid)
            outcomes.wait_for_more(2 * CALLERS)
        yield sum(status != 200 for *_, status in outcomes)


def ratio_with_range(ours, theirs):
    return with_range([one / other for one, other in zip(ours, theirs, strict=True)])


def print_table(rates, memories_mb, losses):
    rows = {
        "requests a second": [f"{median(one):,.0f}" for one in rates],
        "ratio, here to there (range)": [
            "",
            *(ratio_with_range(rates[0], one) for one in rates[1:]),
        ],
        "memory": [*(f"{one:,.0f} MB" for one in memories_mb), ""],
        "requests lost in each kill": [*(", ".join(map(str, one)) for one in losses), ""],
    }
    print("| | here | uvicorn, `def` view | uvicorn, `async def` view |\n|---|---:|---:|---:|")
    for title, cells in rows.items():
        print(f"| {title} | {' | '.join(cells)} |")


def main():
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="turns of each server")
    parser.add_argument("--seconds", type=float, default=2, help="length of a turn")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, both_servers(Path(folder)) as servers:
        turns = [*servers, servers[1]._replace(path=f"/async{service.PATH}")]
        rounds = [
            [answers_per_s(server, arguments.seconds) for server in turns]
            for _ in range(1 + arguments.rounds)
        ][1:]  # the first round warms up
        memories_mb = [memory_mb(server) for server in servers]
        losses = [list(lost_in_kills(server)) for server in servers]
    print_table(list(zip(*rounds, strict=True)), memories_mb, losses)


if __name__ == "__main__":
    main()
