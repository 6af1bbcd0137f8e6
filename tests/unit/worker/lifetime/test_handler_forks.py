"""A child knows that it is one, whoever has forked it."""

import subprocess
import sys

import pytest

from balancer.worker.lifetime import handler_forks

FORK = """
import ctypes, os
from balancer.worker.lifetime import handler_forks
for is_original in (handler_forks.is_original, handler_forks._Pid()):
    for fork in (os.fork, ctypes.CDLL(None).fork):
        child = fork()
        if child == 0:
            os._exit(40 + is_original[0])
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 40, (is_original, fork)
        assert is_original[0] == 1
"""


def test_a_forked_child_is_recognized_as_a_fork() -> None:
    subprocess.run([sys.executable, "-c", FORK], check=True)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux wipes pages")
def test_on_linux_the_fork_guard_is_a_memory_map() -> None:
    assert type(handler_forks.is_original).__name__ == "mmap"


PRELOADED_WORKER = """
import os
from balancer.worker.lifetime import handler_forks
for handler_forks.is_original in (handler_forks.is_original, handler_forks._Pid()):
    if os.fork() == 0:
        handler_forks.mark_as_worker()
        os._exit(handler_forks.is_forked_child())
    assert os.wait()[1] == 0, handler_forks.is_original
"""


def test_a_worker_that_was_forked_from_a_template_is_not_taken_for_a_fork() -> None:
    subprocess.run([sys.executable, "-c", PRELOADED_WORKER], check=True)
