"""The supervisor ends a worker that hangs, restarts it, and stops it gracefully."""

import re
import subprocess
import sys

import pytest

from tests.support.fixtures.keyed_cluster import LONG_LIMITS
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, Worker, cluster_for, linked, wait_for_links
from tests.support.processes import PROJECT, is_alive
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.mark.parametrize(
    ("options", "timeout_s"),
    [(("--try-timeout", "1s"), 0.3), (("--try-timeout", "300ms", "--deadline", "300s"), 300)],
    ids=["after the deadline", "before the deadline"],
)
def test_a_request_that_spins_in_c_code_costs_a_restart(tmp_path, options, timeout_s):
    def spins():
        reply = cluster.client.send(
            str(tmp_path / "begun"), route="spin", once=True, timeout=timeout_s
        )
        assert reply.status >= 500
        return (tmp_path / "begun").exists()

    with linked(tmp_path, *options) as (worker, cluster):
        before = cluster.client.call(0, route="pid", try_timeout=PATIENCE_S)
        wait_until(spins)  # on a busy machine, its time may be over before it begins
        worker.wait_for_log(" in spin\n")
        wait_for_links(cluster, 2)
        assert cluster.client.call(0, route="pid", try_timeout=PATIENCE_S) != before
        assert not is_alive(before)


def test_the_limit_of_a_task_holds_whatever_the_handler_does_with_signals(tmp_path):
    with linked(tmp_path, "--deadline", "1h", "--deadline-max", "1h") as (worker, cluster):
        reply = cluster.client.send(0, route="hang_without_alarm", once=True, timeout=PATIENCE_S)
        assert [attempt.why for attempt in reply.tried] in (["timeout"], ["died"])
        worker.wait_for_log(" in hang_without_alarm\n")


def test_a_long_job_may_use_the_timeout_that_its_call_names(tmp_path):
    with linked(tmp_path, "--deadline", "200ms") as (worker, cluster):
        assert is_alive(cluster.client.call(1.8, route="sleep", timeout=PATIENCE_S))
        assert "hangs" not in worker.log()


def test_a_worker_that_is_stopping_is_not_suspected_of_another_key(tmp_path):
    with linked(tmp_path, *LONG_LIMITS) as (worker, cluster):
        cluster.client.submit(str(tmp_path / "go"), route="wait_for", once=True)
        wait_until((tmp_path / "go.begun").exists)
        worker.process.terminate()
        worker.wait_for_log("stops")
        (tmp_path / "second").mkdir()
        with cluster_for(tmp_path / "second", worker.address) as second:
            line = second.wait_for_log("cannot be used")
        (tmp_path / "go").touch()
        assert "stopping" in line
        assert "key" not in line


def test_a_worker_that_dies_just_after_its_start_gets_backoff(tmp_path):
    with Worker(tmp_path, "tests.support.handlers.remote_worker_jobs:ShortLived") as worker:
        worker.wait_for_log("exited with code 7; restarting in", times=4)
        delays_s = [float(text) for text in re.findall(r"restarting in (\S+) s", worker.log())]
    assert delays_s[-1] >= 0.6


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("workers.demo:ecko --bind tcp://127.0.0.1:* --key {key}", "did you mean 'echo'"),
        ("workers.demo:echo --bind tcp://127.0.0.1:* --key {key}.gone", "cannot read the key file"),
        ("workers.demo:echo --bind tcp://127.0.0.1:70000 --key {key}", "is not tcp://HOST:PORT"),
    ],
)
def test_a_mistake_ends_the_program_with_its_cause(tmp_path, arguments, text):
    arguments = arguments.format(key=write_keys(tmp_path / "key", SECRET)).split()
    command = [sys.executable, "-m", "balancer.worker", *arguments]
    done = subprocess.run(
        command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S, check=False
    )
    assert done.returncode == 2
    assert text in done.stderr
