"""Ctrl-C while the first workers start leaves the Executor usable, and no process behind."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import PATIENCE_S

PROGRAM = Path(__file__).with_name("interrupted_start.py")
STARTS = [
    (point, method)
    for point in ("pickling", "new process", "import", "initializer")
    for method in ("spawn", "forkserver", "fork")
    if method != "fork" or point not in ("pickling", "import")
]


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess:
    """Run the program. This waits for its workers, too, because they share its output."""
    return subprocess.run(
        [sys.executable, PROGRAM, *arguments],
        cwd=folder,
        start_new_session=True,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )


@pytest.mark.gate_takes_every(3)
@pytest.mark.parametrize(("point", "method"), STARTS)
def test_earlier_and_later_calls_run(tmp_path: Path, point: str, method: str) -> None:
    ended = run(tmp_path, point, method, "submits")
    assert (ended.returncode, ended.stdout) == (0, "done\n"), ended.stderr


@pytest.mark.skipif(sys.platform != "linux", reason="needs waitid")
def test_a_worker_may_die_before_it_has_been_sent_its_work(tmp_path: Path) -> None:
    ended = run(tmp_path, "dead process", "spawn", "submits")
    assert (ended.returncode, ended.stdout) == (0, "done\n"), ended.stderr


@pytest.mark.parametrize(("point", "method"), STARTS[:5])
def test_the_program_can_shut_down_at_once(tmp_path: Path, point: str, method: str) -> None:
    ended = run(tmp_path, point, method, "shuts down")
    assert (ended.returncode, ended.stdout) == (0, "done\n"), ended.stderr


@pytest.mark.parametrize(("point", "method"), STARTS[:5])
def test_the_program_can_end_at_once(tmp_path: Path, point: str, method: str) -> None:
    ended = run(tmp_path, point, method, "ends")
    assert ended.returncode == -signal.SIGINT, ended.stderr
