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
