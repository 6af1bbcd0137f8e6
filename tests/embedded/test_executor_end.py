"""However a program with an Executor ends, it does not hang, and nothing of it is left."""

import atexit
import gc
import os
import re
import signal
import threading
from pathlib import Path

import pytest

from balancer import Executor, WorkerDied
from balancer.control.queries import ask
from balancer.control.runtime_directory import path_of
from tests.embedded import calls
from tests.embedded.programs import program
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.system

ENDS = {
    "returns": (0, "runs\nan Executor cannot be used after a fork: .*\n0\n1\n2\n"),
    "killed": (-signal.SIGKILL, "runs\n"),
    "killed at subprocess.Popen": (-signal.SIGKILL, ""),
    "killed at socket.bind": (-signal.SIGKILL, ""),
    "interrupted": (-signal.SIGINT, "runs\n"),
    "interrupted in its block": (-signal.SIGINT, "runs\n"),
}
"""The exit code and the output of each program."""


def directories_of(pid: int) -> list[Path]:
    """Those of the Executors that the process has started; each is removed after its processes."""
    return [
        *path_of("any").parent.glob(f"executor-{pid}-*"),
        *Path("/tmp").glob(f"failover-executor-{pid}-*"),
    ]


@pytest.mark.parametrize("end", ENDS)
def test_nothing_outlives_its_program(end: str) -> None:
    exit_code, output = ENDS[end]
    with program("-m", "tests.embedded.executor_owner", end) as owner:
        shown, _ = owner.communicate(timeout=PATIENCE_S)
        assert owner.returncode == exit_code
        assert re.fullmatch(output, shown)
        wait_until(lambda: not directories_of(owner.pid))


def test_a_signal_handler_may_submit_and_shut_down() -> None:
    with program("-m", "tests.embedded.executor_signals") as signalled:
        assert signalled.communicate(timeout=PATIENCE_S) == ("7\n", "")
        assert signalled.returncode == 0


@pytest.mark.parametrize("frozen", ["launcher", "balancer", "worker"])
def test_a_frozen_process_does_not_delay_the_end(
    frozen: str, caplog: pytest.LogCaptureFixture, tmp_path: Path
) -> None:
    with Executor(1) as executor:
        executor.submit(atexit.register, os.mkdir, tmp_path / "exited").result()
        [directory] = path_of("any").parent.glob(f"executor-{os.getpid()}-*")
        status = ask(directory.name, "status")
        pids = {
            "launcher": status["cluster"]["launcher_pid"],
            "balancer": status["cluster"]["balancer_pid"],
            "worker": status["workers"][0]["pid"],
        }
        os.kill(pids[frozen], signal.SIGSTOP)
    assert not directories_of(os.getpid())
    assert not caplog.records  # nothing had to be killed
    assert (tmp_path / "exited").exists()


def test_a_callback_may_shut_down_the_executor_that_calls_it(tmp_path: Path) -> None:
    executor, has_shut_down = Executor(1), threading.Event()

    def shut_down(_: object) -> None:
        executor.shutdown()
        has_shut_down.set()

    future = executor.submit(calls.wait_for, tmp_path / "has_callback")
    future.add_done_callback(shut_down)
    (tmp_path / "has_callback").touch()
    assert has_shut_down.wait(PATIENCE_S)
    executor.shutdown()
    assert not directories_of(os.getpid())


def test_shutdown_cancels_what_has_not_begun(tmp_path: Path) -> None:
    executor = Executor(1)
    executor.submit(calls.append_and_wait, tmp_path / "runs", tmp_path / "release")
    wait_until((tmp_path / "runs").exists)
    futures = [executor.submit(calls.double, number) for number in range(50)]
    executor.shutdown(wait=False, cancel_futures=True)
    (tmp_path / "release").touch()
    executor.shutdown()
    assert all(future.done() for future in futures)
    assert futures[-1].cancelled()
    assert not directories_of(os.getpid())
    with pytest.raises(RuntimeError, match="after shutdown"):
        executor.submit(calls.double, 1)


def test_a_call_does_not_run_again_if_the_balancer_dies(tmp_path: Path) -> None:
    runs, release = tmp_path / "runs", tmp_path / "release"
    with Executor(1) as executor:
        future = executor.submit(calls.append_and_wait, runs, release)
        wait_until(runs.exists)
        [directory] = path_of("any").parent.glob(f"executor-{os.getpid()}-*")
        os.kill(ask(directory.name, "status")["cluster"]["balancer_pid"], signal.SIGKILL)
        release.touch()
        assert isinstance(future.exception(), WorkerDied)
        assert executor.submit(calls.double, 2).result() == 4
    assert runs.read_text() == "run\n"


def test_a_dropped_executor_still_runs_its_calls() -> None:
    future = Executor(1).submit(calls.double, 1)
    gc.collect()
    assert future.result() == 2
    wait_until(lambda: not directories_of(os.getpid()))
