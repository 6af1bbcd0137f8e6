"""A worker that is started by hand, without a launcher."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from balancer.worker.__main__ import main
from tests.support.processes import PROJECT, running
from tests.support.waiting import PATIENCE_S


def run_by_hand(*arguments: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "balancer.worker", *arguments],
        env=os.environ | {"PYTHONPATH": str(PROJECT)},
        cwd=cwd,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )


@pytest.mark.slow
def test_a_standalone_worker_reports_an_unknown_handler_in_one_line(tmp_path: Path) -> None:
    done = run_by_hand("nowhere:f", "--bind", "tcp://127.0.0.1:*", cwd=tmp_path)
    assert done.returncode == 2
    assert done.stderr.startswith("error: there is no module 'nowhere'")
    assert done.stderr.count("\n") == 1


@pytest.mark.slow
def test_a_standalone_worker_that_fails_to_start_prints_only_the_traceback_of_user_code(
    tmp_path: Path,
) -> None:
    """The module is found in the current directory."""
    (tmp_path / "broken.py").write_text("import sys\nsys.exit('no model file')\n")
    done = run_by_hand("broken:f", "--bind", "tcp://127.0.0.1:*", cwd=tmp_path)
    assert done.returncode == 3
    assert done.stderr.startswith("Traceback (most recent call last):\n  File ")
    assert done.stderr.splitlines()[1].endswith('broken.py", line 2, in <module>')
    assert done.stderr.endswith("SystemExit: no model file\n")


@pytest.mark.parametrize("address", ["tcp://0.0.0.0:6001", "tcp://*:6001", "ipc://", "inproc://x"])
def test_a_standalone_worker_without_a_key_refuses_an_address_that_is_not_local(
    address, monkeypatch, capsys
):
    # Without a handler nothing is bound, even if the address were accepted.
    monkeypatch.setattr(sys, "argv", ["workers", "nowhere:f", "--bind", address])
    with pytest.raises(SystemExit, match="2"):
        main()
    error = capsys.readouterr().err
    assert "accepts only local connections" in error
    assert "a copy of the cluster's key file" in error


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_standalone_worker_prints_its_address_and_stops_on_a_signal(number: int) -> None:
    command = [sys.executable, "-m", "balancer.worker", "workers.demo:echo"]
    command += ["--bind", "tcp://127.0.0.1:*", "--name", "mine"]
    with running(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr.readline().startswith("worker mine is ready on tcp://127.0.0.1:")
        process.send_signal(number)
        assert process.wait(PATIENCE_S) == 0
        assert process.stderr.read() == ""


@pytest.mark.slow
def test_a_start_imports_nothing_heavy() -> None:
    load = "import balancer.worker.__main__"
    code = f"import sys; old = set(sys.modules); {load}; print(*set(sys.modules) - old)"
    listing = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    loaded = set(listing.stdout.split())
    assert "balancer.worker.request_loop" in loaded
    assert not loaded & {"asyncio", "logging", "traceback", "multiprocessing", "tomllib", "socket"}
