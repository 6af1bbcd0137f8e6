"""An Executor that lacks file descriptors, threads or disk space."""

import sys
from pathlib import Path

import pytest

from tests.system.executor.scripts import output_of

PROGRAMS = Path(__file__).with_name("shortage_programs.py")


def lines_of(folder, program, method="spawn"):
    return output_of(folder, {}, PROGRAMS, program, method).splitlines()


@pytest.mark.parametrize("method", ["spawn", "fork"])
def test_a_refused_thread_is_named_and_leaves_no_worker(tmp_path, method) -> None:
    first, second, workers = lines_of(tmp_path, "first_start_without_a_thread", method)
    assert "cannot start its thread" in first
    assert "ulimit -u" in first
    assert second == first
    assert workers == "workers: []"


def test_a_first_start_without_descriptors_names_the_limit(tmp_path) -> None:
    (error,) = lines_of(tmp_path, "first_start_without_descriptors")
    assert "Too many open files" in error
    assert "ulimit -n" in error


def test_a_replacement_waits_for_descriptors(tmp_path) -> None:
    assert lines_of(tmp_path, "replacement_without_descriptors") == ["2"]


def test_large_values_travel_without_free_descriptors(tmp_path) -> None:
    assert lines_of(tmp_path, "large_values_without_descriptors") == ["True"]


def test_a_pipe_can_be_passed_after_its_thread_was_refused(tmp_path) -> None:
    assert lines_of(tmp_path, "pipe_without_a_thread") == ["can't start new thread", "second"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has prlimit")
def test_a_call_outlives_its_fork_server(tmp_path) -> None:
    lines = lines_of(tmp_path, "fork_server_without_descriptors", "forkserver")
    assert lines[:2] == ["new server: True", "error: None"]


def test_joblib_copies_an_array_for_which_the_disk_has_no_room(tmp_path) -> None:
    sums, warning = lines_of(tmp_path, "full_disk")
    assert sums == str([500_000] * 3)
    assert "set temp_folder" in warning


def test_a_worker_that_gets_no_thread_to_watch_the_program_names_the_limit(tmp_path) -> None:
    script = """
    import multiprocessing
    from balancer import Executor

    if __name__ == "__main__":
        multiprocessing.set_forkserver_preload(["no_threads"])
        with Executor(1, multiprocessing.get_context("forkserver")) as executor:
            print(repr(executor.submit(int).exception()))
    """
    no_threads = """
    import threading
    from balancer.system.process import parent_death

    parent_death.kill_on_hangup = lambda *_: False  # as on macOS; Linux needs no thread for this
    threading.stack_size(1 << 60)
    """
    output = output_of(tmp_path, {"main.py": script, "no_threads.py": no_threads}, "main.py")
    assert "BrokenProcessPool" in output
    assert "ulimit -u" in output
    assert "Traceback" not in output
