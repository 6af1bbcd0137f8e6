"""Calls that get pipe ends, sockets and shared memory.

They are not in the test's module, because each worker would then import pytest.
"""

import os
from multiprocessing.reduction import DupFd, register
from pathlib import Path

from tests.support.handlers import calls


class Tensor:
    """Passes the descriptor of its memory, as PyTorch does."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor


register(Tensor, lambda tensor: (read_memory, (DupFd(tensor.descriptor),)))


def read_memory(wrapper):
    with open(wrapper.detach(), "rb") as file:
        return os.pread(file.fileno(), 100, 0)


def send_and_crash(writer, value, gate: Path, _=None):
    writer.send(value)
    calls.wait_for(gate)
    os._exit(1)


def send(writer, value, _=None):
    writer.send(value)


def use_and_crash_once(end, tensor, marker: Path):
    end.sendall(tensor)
    return calls.crash_once(marker)


def close_and_wait(writer, gate: Path):
    writer.close()
    calls.wait_for(gate)
