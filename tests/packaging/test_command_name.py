"""Errors, usage and hints name the command that the user typed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from balancer.command_name import command_name
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.system

NAMES = {
    "failover-cluster": [str(Path(sys.executable).with_name("failover-cluster"))],
    "run_cluster.py": [sys.executable, str(PROJECT / "run_cluster.py")],
    "python -m run_cluster": [sys.executable, "-m", "run_cluster"],
}


def run(name, folder, *arguments):
    command = [*NAMES[name], *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=PATIENCE_S)
    return done.stdout + done.stderr


@pytest.mark.parametrize("name", NAMES)
def test_a_program_names_itself(name: str, tmp_path: Path) -> None:
    to_type = "python run_cluster.py" if name == "run_cluster.py" else name
    hint = f"{name}: error: top needs a terminal; elsewhere use: {to_type} status\n"
    assert run(name, tmp_path, "top", "--name", "none") == hint


def test_usage_errors_and_hints_use_that_name(tmp_path: Path) -> None:
    name, address = "failover-cluster", f"ipc://{tmp_path}/socket"
    usage = run(name, tmp_path, "--help")
    assert usage.startswith(f"usage: {name} [HANDLER ...]")
    assert f"\n  {name} --config cluster.toml " in usage
    assert run(name, tmp_path, "trace", "--help").startswith(f"usage: {name} trace ")
    nothing = run(name, tmp_path, "bench", "--connect", address, "--timeout=50ms", "--duration=10m")
    assert f"start a cluster there with: {name} --bind ipc://" in nothing
    own = ("-w1", "--name", f"nowhere-{os.getpid()}", "--bind", address)
    failed = run(name, tmp_path, "nowhere:handle", *own)
    assert failed.startswith(f"{name}: error: there is no module 'nowhere'")
    assert "run_cluster" not in usage + nothing + failed


def test_a_suffix_of_the_command_is_kept() -> None:
    assert command_name("/home/me/bin/failover-cluster@2", None) == "failover-cluster@2"
    assert command_name("/usr/bin/pytest", "pytest") == "run_cluster.py"
