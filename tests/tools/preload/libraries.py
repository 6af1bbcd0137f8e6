"""Run native libraries that have computed at import with and without --preload, and in gunicorn.

Each worker gets 2 threads. With the option, the results must be the same, and the workers must
compute with 2 threads or the log must say why they are not forked. Needs:
pip install threadpoolctl scikit-learn xgboost-cpu onnx onnxruntime torch numba h5py gunicorn

The results may differ by 1e-6. "Hangs" means no answer within 10 s. Threads are counted by the
processor time that they use.
"""

import argparse
import json
import math
import os
import signal
import subprocess
import sys
from contextlib import suppress
from http.client import HTTPConnection
from importlib.util import find_spec

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, wait_until
from tests.tools.preload import library_handlers

HANDLERS = [one for one in vars(library_handlers).values() if getattr(one, "package", "")]
PACKAGES = list(dict.fromkeys(handler.package for handler in HANDLERS))
ENVIRONMENT = {"OMP_NUM_THREADS": "2", "ORT_DISABLE_TELEMETRY": "1"}
"""With its telemetry, ONNX Runtime would use the network, and have a native thread for that."""
HANGS_AFTER_S = 10


def ask_cluster(handler, workers, *options):
    """Return an answer of each worker, and the log's reason if the template is not used."""
    arguments = f"{handler.__module__}:{handler.__name__}", "-w", str(workers), *LONG_TIMEOUTS
    with (
        LaunchedCluster(*arguments, *options, env=ENVIRONMENT) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        cluster.wait_for_workers(workers)
        answers, keys = {}, map(str, range(1000))

        def ask():
            answer = client.call("compute", key=next(keys))
            answers[answer["pid"]] = answer
            return len(answers) == workers

        wait_until(ask, what="an answer of each worker")
        reason = cluster.log().partition(" itself: ")[2].partition("\n")[0]
        return list(answers.values()), reason


def ask_gunicorn(handler):
    """Return the answer of a worker of ``gunicorn --preload``, or None if it hangs."""
    port = free_port()
    command = [sys.executable, "-m", "gunicorn", "--preload", "--log-level", "critical"]
    command += ["--bind", f"127.0.0.1:{port}", "--no-control-socket"]
    command.append(f"{handler.__module__}:application({handler.__name__!r})")

    def is_listening():  # which it does only after the import
        with suppress(ConnectionRefusedError), HttpClient(port).connect():
            return True

    environment = os.environ | ENVIRONMENT
    with subprocess.Popen(command, cwd=PROJECT, env=environment, start_new_session=True) as server:
        try:
            wait_until(is_listening, what="the start of gunicorn")
            connection = HTTPConnection("127.0.0.1", port, timeout=HANGS_AFTER_S)
            connection.request("GET", "/")
            return json.load(connection.getresponse())
        except TimeoutError:
            return None
        finally:
            os.killpg(server.pid, signal.SIGKILL)


def is_same(answer, usual):
    """Compare to the precision of float32: the order of a sum depends on the number of threads."""
    pairs = zip(answer["result"], usual["result"], strict=True)
    return all(math.isclose(one, other, rel_tol=1e-6, abs_tol=1e-6) for one, other in pairs)


def describe(answer, usual):
    if answer is None:
        return "hangs"
    return f"{'same' if is_same(answer, usual) else 'other'} results, threads: {answer['threads']}"


def problems(handler, answers, reason, usual):
    """Yield what is wrong with the answers of two workers that have the option."""
    for answer in answers:
        if not is_same(answer, usual):
            yield "the results differ"
        if handler.threads not in (None, answer["threads"]):
            yield f"threads that compute: {answer['threads']}, not {handler.threads}"
        if answer["is_forked"] == bool(reason):
            yield "the log does not say how the worker was started"
    if reason and handler.must_be_forked:
        yield "the template is not used"
    if not reason and {*answers[0]["random"]} & {*answers[1]["random"]}:
        yield "two workers draw the same random numbers"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--packages", nargs="+", choices=PACKAGES, default=PACKAGES)
    parser.add_argument("--no-gunicorn", action="store_true", help="leave out its column")
    arguments = parser.parse_args()
    if not all(map(find_spec, arguments.packages + ["gunicorn"] * (not arguments.no_gunicorn))):
        sys.exit(__doc__)
    print("| handler | without | --preload | gunicorn --preload |\n|---|---|---|---|")
    failures = []
    for handler in (one for one in HANDLERS if one.package in arguments.packages):
        [usual], _ = ask_cluster(handler, 1)
        answers, reason = ask_cluster(handler, 2, "--preload")
        ours = f"{describe(answers[0], usual)}, {f'not forked: {reason}' if reason else 'forked'}"
        theirs = "-" if arguments.no_gunicorn else describe(ask_gunicorn(handler), usual)
        print(
            f"| {handler.__name__} | threads: {usual['threads']} | {ours} | {theirs} |", flush=True
        )
        failures += [
            f"{handler.__name__}: {one}" for one in problems(handler, answers, reason, usual)
        ]
    sys.exit("\n".join(dict.fromkeys(failures)) or 0)


if __name__ == "__main__":
    main()
