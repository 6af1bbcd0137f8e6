"""``failover-cluster call`` is the same program as ``python -m balancer.client``."""

import subprocess
import sys

import pytest

from tests.support.cluster import run_cluster_command
from tests.support.fakes.fake_balancer import balancing
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

COMMANDS = {
    "run_cluster.py call": run_cluster_command("call"),
    "python -m balancer.client": [sys.executable, "-m", "balancer.client"],
}


def call(name, *arguments, **options):
    command = [*COMMANDS[name], *arguments]
    return subprocess.run(
        command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S, **options
    )


@pytest.mark.parametrize("name", COMMANDS)
def test_requests_come_from_arguments_or_lines(name):
    with balancing() as up:
        from_arguments = call(name, "--connect", up.address, "status", "two")
        from_lines = call(name, "--connect", up.address, input="status\ntwo\n")
    for ended in (from_arguments, from_lines):
        assert (ended.returncode, ended.stdout, ended.stderr) == (0, "status\ntwo\n", "")


@pytest.mark.parametrize("name", COMMANDS)
def test_an_error_names_the_command_as_it_was_typed(name):
    ended = call(name, "--timeout", "soon")
    assert ended.returncode == 2
    assert f"{name}: error: argument --timeout" in ended.stderr
