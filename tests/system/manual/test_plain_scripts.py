"""The clients and the worker that need only pyzmq and msgpack."""

import ast
import subprocess
import sys

import msgpack
import pytest
import zmq

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.ports import free_address
from tests.support.processes import PROJECT, running
from tests.support.waiting import PATIENCE_S

ASK, PLAIN_REP = PROJECT / "balancer/examples/ask.py", PROJECT / "workers/plain_rep.py"
RETRY, WINDOW = ASK.with_name("retry.py"), ASK.with_name("window.py")


def ask(*arguments):
    return ast.literal_eval(subprocess.check_output([sys.executable, ASK, *arguments], text=True))


def test_the_request_is_json_or_else_text():
    with LaunchedCluster("workers.demo:echo", "-w", "1", *LONG_TIMEOUTS) as cluster:
        for text, value in [("5", 5), ('{"a": [1]}', {"a": [1]}), ("two words", "two words")]:
            assert ask(text, cluster.address)["body"] == value


def test_the_client_names_a_function_of_a_module(tmp_path):
    functions = "@task\ndef square(x): return x * x\n@task\ndef add(a, b): return a + b\n"
    (tmp_path / "jobs.py").write_text(f"from balancer import task\n{functions}")
    with LaunchedCluster("jobs", "-w", "1", *LONG_TIMEOUTS, cwd=tmp_path) as cluster:
        assert ask("--route", "square", "5", cluster.address)["body"] == 25
        assert ask("[1, 2]", cluster.address, "--route", "add")["body"] == 3


def test_the_client_says_that_nobody_answers():
    impatient, address = ASK.read_text().replace("TIMEOUT_S = 105", "TIMEOUT_S = 0"), free_address()
    done = subprocess.run([sys.executable, "-c", impatient, "1", address], capture_output=True)
    assert done.returncode == 1
    assert done.stderr.decode().startswith(f"nobody answered at {address} within 0 s")


@pytest.mark.short_limit
def test_the_client_with_a_retry_sends_its_request_again():
    address = free_address()
    impatient = RETRY.read_text().replace("TIMEOUT_MS = 105_000", "TIMEOUT_MS = 3_000")
    with zmq.Context() as context, context.socket(zmq.ROUTER) as server:
        server.linger, server.rcvtimeo = 0, int(PATIENCE_S * 1000)
        server.bind(address)
        command = [sys.executable, "-c", impatient, "word", address]
        with running(command, stdout=subprocess.PIPE) as client:
            ignored, (*envelope, payload) = server.recv_multipart(), server.recv_multipart()
            server.send_multipart([*envelope, msgpack.packb("at last")])
            assert client.stdout.read() == b"at last\n"
    assert ignored[-1] == payload == msgpack.packb("word")


def test_the_client_with_a_retry_asks_a_cluster_or_says_that_nobody_answers():
    with LaunchedCluster("workers.demo:echo", "-w", "1", *LONG_TIMEOUTS) as cluster:
        output = subprocess.check_output([sys.executable, RETRY, "a", cluster.address], text=True)
    assert ast.literal_eval(output)["body"] == "a"
    impatient = RETRY.read_text().replace("TIMEOUT_MS = 105_000", "TIMEOUT_MS = 0")
    command = [sys.executable, "-c", impatient, "a", cluster.address]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stderr.startswith(f"nobody answered at {cluster.address}")


def test_the_client_with_a_window_stays_within_the_client_limit():
    options = "-w", "1", "--client-limit", "16", *LONG_TIMEOUTS
    with LaunchedCluster("workers.demo:echo", *options) as cluster:
        output = subprocess.check_output([sys.executable, WINDOW, cluster.address], text=True)
    bodies = {one["id"]: one.get("body") for one in map(ast.literal_eval, output.splitlines())}
    assert bodies == {str(number): number for number in range(5000)}


@pytest.mark.parametrize("setting", ["", "header = true"])
def test_the_plain_worker_answers_or_declines(tmp_path, setting):
    address, file = free_address(), tmp_path / "cluster.toml"
    file.write_text(f'[[pool]]\nname = "plain"\nendpoints = ["{address}"]\n{setting}')
    with (
        running([sys.executable, PLAIN_REP, address]),
        LaunchedCluster("--config", str(file), *LONG_TIMEOUTS) as cluster,
    ):
        cluster.wait_for_workers(1)
        assert ask("bye", cluster.address)["status"] == 503
        assert ask("hello", cluster.address)["body"] == "hi"


def test_the_client_asks_the_plain_worker_directly():
    address = free_address()
    with running([sys.executable, PLAIN_REP, address]):
        assert subprocess.check_output([sys.executable, ASK, "hello", address]) == b"hi\n"
        done = subprocess.run([sys.executable, ASK, "bye", address], capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stderr == "the reply is empty: the worker has declined the request\n"
    assert b"usage:" in subprocess.check_output([sys.executable, PLAIN_REP, "--help"])


def test_the_client_prints_tuples_as_keys(tmp_path):
    (tmp_path / "grid.py").write_text("def cell(request): return {(1, 2): request}\n")
    with LaunchedCluster("grid:cell", "-w", "1", *LONG_TIMEOUTS, cwd=tmp_path) as cluster:
        assert ask("a", cluster.address)["body"] == {(1, 2): "a"}


def test_an_older_python_is_told_the_version_that_the_cluster_needs():
    source = (PROJECT / "run_cluster.py").read_text()
    ast.parse(source, feature_version=(3, 6))
    older = f"import sys; sys.hexversion = 0x030E08F0\n{source}"
    done = subprocess.run([sys.executable, "-c", older], capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stderr.startswith("run_cluster.py needs Python 3.15 or newer")
