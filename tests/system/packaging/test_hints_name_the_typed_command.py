"""Errors, usage and hints name the command that the user typed."""

import os
import re
import shlex
import subprocess
import sys
import venv
from pathlib import Path

import pytest

from balancer.protocol.net.keys.key_file import read_secrets
from balancer.system.text.run_and_install_commands import command_name
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

NAMES = {
    "failover-cluster": [str(Path(sys.executable).with_name("failover-cluster"))],
    "run_cluster.py": [sys.executable, str(PROJECT / "run_cluster.py")],
    "python -m balancer": [sys.executable, "-m", "balancer"],
}


BIN = Path(sys.executable).parent
OTHER_PROGRAMS = {
    "client": "-m balancer.client --key missing.key hello",
    "worker": "-m balancer.worker workers.demo:echo --bind tcp://127.0.0.1:* --key missing.key",
    "command worker": "-m balancer worker workers.demo:echo --bind tcp://127.0.0.1:* --key none",
    "worker without a key": "-m balancer.worker workers.demo:echo --bind nonsense",
}


def output_of(command, folder, path="/nowhere", **variables):
    env = {**os.environ, "PATH": str(path), **variables}
    options = {"capture_output": True, "text": True, "timeout": PATIENCE_S}
    done = subprocess.run(command, cwd=folder, env=env, **options)
    return done.stdout + done.stderr


def run(name, folder, *arguments, path="/nowhere"):
    return output_of([*NAMES[name], *arguments], folder, path)


@pytest.mark.parametrize("name", NAMES)
def test_a_program_names_itself(name: str, tmp_path: Path) -> None:
    to_type = shlex.join(NAMES[name])
    hint = f"{name}: error: top needs a terminal; without one, use: {to_type} status\n"
    assert run(name, tmp_path, "top", "--name", "none") == hint


def test_a_projects_modules_hide_none_of_the_standard_library_from_the_command(tmp_path):
    for module in ("argparse", "json", "queue", "secrets", "tomllib"):
        (tmp_path / f"{module}.py").write_text("raise SystemExit('hidden')")
    assert "workers = 3" in run("python -m balancer", tmp_path, "-w3", "--print-config")


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("path", [BIN, "/nowhere"], ids=["activated", "not activated"])
@pytest.mark.parametrize("program", OTHER_PROGRAMS)
def test_the_hint_of_another_program_can_be_copied(program, path, tmp_path):
    error = output_of([sys.executable, *OTHER_PROGRAMS[program].split()], tmp_path, path)
    assert "the cluster's key file" in error
    hint = re.search(r"'([^']* key > cluster.key)'", error)[1]
    assert hint.startswith("failover-cluster ") == (path == BIN)
    output_of(["/bin/sh", "-c", hint], tmp_path, path)
    assert read_secrets(str(tmp_path / "cluster.key"))


def test_a_python_without_the_command_and_without_pip_gets_hints_that_need_neither(tmp_path):
    venv.create(tmp_path / "a b", symlinks=True)
    python = str(tmp_path / "a b/bin/python")

    def words_of(expression):
        code = f"from balancer.system.text.run_and_install_commands import *; print({expression})"
        return shlex.split(output_of([python, "-c", code], PROJECT, tmp_path, PYTHONPATH=""))

    assert words_of("TO_TYPE") == [python, str(PROJECT / "run_cluster.py")]
    assert words_of("how_to_install('tqdm')")[:3] == [python, "-m", "ensurepip"]
    (tmp_path / "uv").touch()
    assert words_of("how_to_install('tqdm')") == [
        "uv",
        "pip",
        "install",
        "--python",
        python,
        "tqdm>=4.70.2",
    ]


def test_usage_errors_and_hints_use_that_name(tmp_path: Path) -> None:
    name, address = "failover-cluster", f"ipc://{tmp_path}/socket"
    usage = run(name, tmp_path, "--help")
    assert usage.startswith(f"usage: {name} [HANDLER ...]")
    assert f"\n  {name} --config cluster.toml " in usage
    assert run(name, tmp_path, "trace", "--help").startswith(f"usage: {name} trace ")
    load = ("--connect", address, "--timeout=50ms", "--duration=10m")
    nothing = run(name, tmp_path, "bench", *load, path=BIN)
    assert f"start a cluster there with: {name} --bind ipc://" in nothing
    own = ("-w1", "--name", f"nowhere-{os.getpid()}", "--bind", address)
    failed = run(name, tmp_path, "nowhere:handle", *own)
    assert failed.startswith(f"{name}: error: there is no module 'nowhere'")
    assert "run_cluster" not in usage + nothing + failed


def test_the_help_of_a_worker_names_its_command_and_describes_its_options(tmp_path: Path) -> None:
    usage = run("failover-cluster", tmp_path, "worker", "--help")
    assert usage.startswith("usage: failover-cluster worker ")
    for flag in ("--bind ADDR", "--key FILE", "--max-body SIZE"):
        assert re.search(rf"^  {flag}  +\w+ ", usage, re.M), flag


def test_a_suffix_of_the_command_is_kept() -> None:
    assert command_name("/home/me/bin/failover-cluster@2", None) == "failover-cluster@2"
    assert command_name("/usr/bin/pytest", "pytest") == "run_cluster.py"
