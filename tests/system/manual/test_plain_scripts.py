"""The client and the worker that need only pyzmq and msgpack."""

import ast
import subprocess
import sys

from tests.support.cluster import LONG_TIMEOUTS, Cluster
from tests.support.ports import free_address
from tests.support.processes import PROJECT, running

ASK, PLAIN_REP = PROJECT / "balancer/examples/ask.py", PROJECT / "workers/plain_rep.py"


def ask(*arguments):
    return ast.literal_eval(subprocess.check_output([sys.executable, ASK, *arguments], text=True))


def test_the_request_is_json_or_else_text():
    with Cluster("workers.demo:echo", "-w", "1", *LONG_TIMEOUTS) as cluster:
        for text, value in [("5", 5), ('{"a": [1]}', {"a": [1]}), ("two words", "two words")]:
            assert ask(text, cluster.address)["body"] == value


def test_the_client_says_that_nobody_answers():
    impatient, address = ASK.read_text().replace("TIMEOUT_S = 35", "TIMEOUT_S = 0"), free_address()
    done = subprocess.run([sys.executable, "-c", impatient, "1", address], capture_output=True)
    assert done.returncode == 1
    assert done.stderr.decode().startswith(f"nobody answered at {address} within 0 s")


def test_the_plain_worker_answers_or_declines(tmp_path):
    address, file = free_address(), tmp_path / "cluster.toml"
    file.write_text(f'[[pool]]\nname = "plain"\nendpoints = ["{address}"]\n')
    with (
        running([sys.executable, PLAIN_REP, address]),
        Cluster("--config", str(file), *LONG_TIMEOUTS) as cluster,
    ):
        cluster.wait_for_workers(1)
        assert ask("bye", cluster.address)["status"] == 503
        assert ask("hello", cluster.address)["body"] == "hi"
