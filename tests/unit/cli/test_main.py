"""The command line, as a person meets it: exit code, stdout and stderr."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from balancer import __version__
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S
from tests.unit.cli.running import refusal, run

# --- help, version, configuration --------------------------------------------------------------


def test_version_is_that_of_the_package() -> None:
    assert run("--version") == (0, f"failover-cluster {__version__}\n", "")


def test_printed_configuration_can_be_fed_back(tmp_path: Path) -> None:
    code, printed, _ = run(
        "a:run", "-w", "3", "b:run", "--deadline=5s", "--no-restart", "--print-config"
    )
    assert code == 0
    path = tmp_path / "cluster.toml"
    path.write_text(printed)
    assert run("--config", str(path), "--print-config") == (0, printed, "")
    assert 'deadline = "5s"' in printed
    assert "restart = false" in printed
    assert printed.count("workers = 3") == 2


def test_the_environment_is_read() -> None:
    code, printed, _ = run("--print-config", CLUSTER_HANDLERS="a:b", CLUSTER_STRIKES="9")
    assert code == 0
    assert "strikes = 9" in printed
    assert 'handler = "a:b"' in printed


@pytest.mark.slow
def test_a_closed_stdout_gives_exit_code_1_and_no_traceback() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    program = [sys.executable, "run_cluster.py", "--print-config"]
    done = subprocess.run(
        program, cwd=PROJECT, stdout=writer, stderr=subprocess.PIPE, text=True, timeout=PATIENCE_S
    )
    os.close(writer)
    assert (done.returncode, done.stderr) == (1, "")


# --- refusals ----------------------------------------------------------------------------------


def test_a_bad_configuration_is_one_line_and_exit_code_2() -> None:
    assert run("--try-timeout", "60s", "--deadline", "30s") == (
        2,
        "",
        "run_cluster.py: error: try_timeout (60s) must be shorter than deadline (30s): "
        "raise --deadline or lower --try-timeout\n",
    )


@pytest.mark.parametrize(
    ("arguments", "module", "extra"),
    [
        (["--http", "127.0.0.1:8000"], "uvicorn", "web"),
        (["--http", "127.0.0.1:8000"], "msgspec", "web"),
        (["--app", "main:app"], "httptools", "web"),
        (["--dashboard", "127.0.0.1:8080"], "starlette", "web"),
        (["--on", "dask://127.0.0.1:8786"], "distributed", "dask"),
    ],
)
def test_a_missing_extra_is_named(
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    arguments: list[str],
    module: str,
    extra: str,
) -> None:
    monkeypatch.setitem(sys.modules, module, None)
    reason = refusal(capsys, *arguments)
    assert f"of the extra {extra!r}; start without {arguments[0]}," in reason
    assert f" '{module}>=" in reason


@pytest.mark.slow
def test_a_python_without_our_packages_is_told_what_to_do(tmp_path: Path) -> None:
    program = [sys.executable, "-S", "run_cluster.py", "--bind", f"ipc://{tmp_path}/socket"]
    done = subprocess.run(program, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)
    errors = done.stderr
    assert (done.returncode, done.stdout) == (2, "")
    assert errors.count("\n") == 1
    assert "msgpack installed: python3 -m venv .venv && .venv/bin/pip install" in errors


# --- imports -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_nothing_slow_is_imported_before_the_launcher_spawns() -> None:
    slow = "{'zmq', 'msgpack', 'asyncio', 'json', 'tomllib', 'difflib', 'logging', 'socket'}"
    load = "import balancer.cli.main as main; main.load({}, (), {})"
    code = f"import sys; old = set(sys.modules); {load}; print({slow} & set(sys.modules) - old)"
    done = subprocess.run([sys.executable, "-c", code], cwd=PROJECT, capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("set()\n", "")
