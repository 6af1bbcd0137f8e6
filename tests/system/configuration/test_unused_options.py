"""The warning of a setting without effect reaches the user once, however the cluster starts."""

import json
import os
import subprocess

import pytest

import balancer
from balancer.system.text.advice import NO_EFFECT
from tests.support.cluster import LaunchedCluster, command_here, run_cluster_command
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

ECHO = "workers.demo:echo"
POOL = f'[[pool]]\nhandler = "{ECHO}"\nworkers = 1\n'


def test_the_start_the_check_and_a_reload_warn_and_the_advice_helps(tmp_path):
    file = tmp_path / "cluster.toml"
    file.write_text(f"strict_recycling = true\n{POOL}")
    warning = f"'strict_recycling' {NO_EFFECT} without a limit: set max_requests"
    checked = command_here("check", "--config", str(file))
    assert (checked.returncode, checked.stderr.count(warning)) == (0, 1)
    with LaunchedCluster("--config", str(file)) as cluster:
        cluster.wait_for_log(warning)
        assert command_here("reload", "--name", cluster.name).returncode == 0
        file.write_text(f"strict_recycling = true\nmax_requests = 9\n{POOL}")
        assert command_here("reload", "--name", cluster.name).returncode == 0
        assert command_here("stop", "--name", cluster.name).returncode == 0
        assert cluster.log().count(warning) == 2


def test_a_reload_says_that_it_has_not_read_another_file(tmp_path):
    own, other, link = (tmp_path / name for name in ("own.toml", "other.toml", "link.toml"))
    own.write_text(POOL)
    other.write_text(POOL)
    link.symlink_to(own)
    with LaunchedCluster("--config", str(own)) as cluster:
        same = command_here("reload", "--name", cluster.name, "--config", str(link))
        assert (same.returncode, same.stderr) == (0, "")
        done = command_here("reload", "--name", cluster.name, "--config", str(other))
    assert (done.returncode, done.stdout) == (0, "the reload is complete\n")
    assert f"{other} {NO_EFFECT}" in done.stderr
    assert f"its own file, {own.resolve()}" in done.stderr


def test_a_cluster_in_a_program_warns_through_logging(caplog):
    with balancer.Cluster(ECHO, workers=1, allow_plain_http=True):
        wait_until(lambda: NO_EFFECT in caplog.text)
    assert caplog.text.count(f"'allow_plain_http' {NO_EFFECT}") == 1


def test_a_cluster_in_a_program_warns_of_a_number_of_workers_that_no_pool_takes(caplog):
    with balancer.Cluster([{"handler": ECHO, "workers": 1}], workers=3):
        assert caplog.text.count(f"'workers' {NO_EFFECT}") == 1


def test_a_cluster_without_processes_warns_that_it_serves_no_http(caplog):
    with balancer.Cluster(ECHO, workers=0, http="127.0.0.1:8000"):
        assert f"http {NO_EFFECT} with workers=0" in caplog.text


@pytest.mark.parametrize("log_format", ["text", "json"])
@pytest.mark.parametrize("has_key", [False, True])
def test_the_command_worker_warns_once_of_a_variable(tmp_path, has_key, log_format):
    key, log = tmp_path / "key", tmp_path / "log"
    key.write_text(command_here("key").stdout)
    key.chmod(0o600)
    words = [ECHO, "--bind", "tcp://127.0.0.1:*", "--log-format", log_format]
    words += ["--key", str(key), "-w", "2"] if has_key else []
    options = {"env": os.environ | {"CLUSTER_CONCURRENCY": "8"}, "stderr": subprocess.STDOUT}
    command = run_cluster_command("worker", *words)
    with log.open("w") as output, running(command, stdout=output, **options) as worker:
        wait_until(lambda: ("workers are ready" if has_key else "is ready") in log.read_text())
        worker.terminate()
        worker.wait(PATIENCE_S)
    [line] = [line for line in log.read_text().splitlines() if "CLUSTER_CONCURRENCY" in line]
    assert "use the flag --concurrency" in line
    if log_format == "json":
        assert json.loads(line)["level"] == "warning"
