"""Which lines ``WorkerDied`` shows after a crash in a worker with several threads."""

import re
import sys

import pytest

from balancer import Executor, WorkerDied
from tests.system.executor import crashing_calls as calls


def functions_in_error(crash, threads=3, depth=0):
    """Return the functions of ``crashing_calls`` that the error shows, in their order."""
    with Executor(1, initializer=calls.without_core_dumps) as executor:
        error = executor.submit(calls.beside_idle_threads, crash, threads, depth).exception()
    assert isinstance(error, WorkerDied)
    assert "SIGSEGV" in str(error)
    return re.findall(r'crashing_calls.py", line \d+ in (\w+)', str(error))


def test_a_crash_in_a_native_thread_shows_the_line_of_the_call_where_that_is_safe():
    shown = functions_in_error(calls.crash_in_native_thread)
    is_safe = sys._is_gil_enabled()
    assert shown == (["crash_in_native_thread", "beside_idle_threads"] if is_safe else [])


@pytest.mark.parametrize("crash", [calls.crash_here, calls.crash_in_python_thread])
def test_the_crashed_thread_comes_first_and_idle_threads_are_left_out(crash):
    shown = functions_in_error(crash)
    assert shown[0] == "crash_here"
    assert "stay_idle" not in shown


def test_stacks_that_overfill_the_pipe_show_no_line_of_an_idle_thread():
    assert "stay_idle" not in functions_in_error(calls.crash_here, threads=40, depth=80)
