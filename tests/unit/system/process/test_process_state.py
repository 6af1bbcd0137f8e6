"""The words for an exit code, and what made-up files of the kernel tell about a process."""

import io
import signal
from unittest.mock import Mock

import pytest

from balancer.system.process import process_state
from balancer.system.process.process_state import descendants, exit_cause, is_crash, is_frozen


@pytest.fixture
def files(monkeypatch):
    """The content of each file that the module can open, by its path."""
    files = {}

    def open_file(path, mode, buffering):
        if path not in files:
            raise FileNotFoundError(path)
        return io.BytesIO(files[path].encode())

    monkeypatch.setattr(process_state, "open", open_file, raising=False)
    return files


def test_an_exit_code_is_told_from_a_signal():
    causes = [exit_cause(code) for code in (0, -9, -200)]
    assert causes == ["exited with code 0", "killed by SIGKILL", "killed by signal 200"]


@pytest.mark.parametrize("name", ["SIGKILL", "SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT"])
def test_a_signal_that_others_send_is_no_crash_but_the_exit_code_with_its_number_is(name):
    assert not is_crash(-signal.Signals[name])
    assert is_crash(signal.Signals[name])


@pytest.mark.parametrize("code", [0, -signal.SIGSEGV, -signal.SIGABRT, -signal.SIGBUS])
def test_any_other_end_is_a_crash(code):
    assert is_crash(code)


def test_only_a_stopped_process_is_frozen_whatever_its_name(files):
    files["/proc/7/stat"] = "7 (python) T 1"
    files["/proc/8/stat"] = "8 (a) T (b) S 1"
    assert [is_frozen(pid) for pid in (7, 8, 9)] == [True, False, False]


def test_descendants_are_the_children_of_every_thread_and_their_children(files, monkeypatch):
    threads = {"/proc/7/task": ["7", "70"], "/proc/8/task": ["8"]}
    monkeypatch.setattr(process_state, "os", Mock(listdir=lambda path: threads.get(path, [])))
    files["/proc/7/task/7/children"] = "8 "
    files["/proc/7/task/70/children"] = "9 "
    files["/proc/8/task/8/children"] = "10 11 "
    assert sorted(descendants(7)) == [8, 9, 10, 11]
