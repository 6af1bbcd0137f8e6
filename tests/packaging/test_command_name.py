"""Errors, usage and hints name the command that the user typed."""

import subprocess
import sys
from pathlib import Path

import pytest

from balancer.command_name import command_name
from tests.support.processes import PROJECT

NAMES = {
    "failover-cluster": [str(Path(sys.executable).with_name("failover-cluster"))],
    "run_cluster.py": [sys.executable, str(PROJECT / "run_cluster.py")],
    "python -m run_cluster": [sys.executable, "-m", "run_cluster"],
}


@pytest.mark.parametrize("name", NAMES)
def test_a_program_names_itself(name: str, tmp_path: Path) -> None:
    def run(*arguments: str) -> str:
        command = [*NAMES[name], *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
        return done.stdout + done.stderr

    to_type = "python run_cluster.py" if name == "run_cluster.py" else name
    usage = run("--help")
    assert usage.startswith(f"usage: {name} [HANDLER ...]")
    assert f"\n  {name} --config cluster.toml " in usage
    assert run("trace", "--help").startswith(f"usage: {name} trace ")
    assert run("--nmae", "x").startswith(f"{name}: error: unknown option '--nmae'")
    assert run("top", "--name", "none").endswith(f"elsewhere use: {to_type} status\n")
    nothing = run("bench", "--connect", f"ipc://{tmp_path}/nothing", "--duration", "100ms")
    assert f"start a cluster there with: {to_type} --bind ipc://" in nothing
    failed = run("nowhere:handle", "--name", "nowhere", "--bind", f"ipc://{tmp_path}/socket")
    assert failed.startswith(f"{name}: error: there is no module 'nowhere'")
    other = "run_cluster" if name == "failover-cluster" else "failover-cluster"
    assert other not in usage + nothing + failed


def test_a_suffix_of_the_command_is_kept() -> None:
    assert command_name("/home/me/bin/failover-cluster@2", None) == "failover-cluster@2"
    assert command_name("/usr/bin/pytest", "pytest") == "run_cluster.py"
