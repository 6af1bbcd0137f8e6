"""Handlers that spoil their process, and fail on every later request."""

import os
import time
from collections.abc import Iterator
from typing import Any

from balancer import replace_worker

is_failing = False


def work(request: Any) -> int:
    """Return the pid. A list is a word, and a file to wait for first."""
    global is_failing
    if is_failing:
        raise AssertionError("a spoilt process has got a request")
    if isinstance(request, list):
        request, gate = request
        while not os.path.exists(gate):
            time.sleep(0.005)
    if request in ("spoil", "fail"):
        is_failing = True
        replace_worker("the device\nis gone")
    if request == "fail":
        raise OSError("device error")
    return os.getpid()


async def work_async(request: Any) -> int:
    return work(request)


def chunks(request: Any) -> Iterator[int]:
    yield work(request)
    yield os.getpid()


class Whole:
    def batch(self, requests: list[Any]) -> list[int]:
        if is_failing:
            raise AssertionError("a spoilt process has got a batch")
        for request in requests:
            if request == "fail" or isinstance(request, list):
                work(request)
        return [os.getpid()] * len(requests)


class Slow:
    """Takes longer to start than a request waits for a dead worker on another machine."""

    def setup(self) -> None:
        time.sleep(1.2)

    def __call__(self, request: Any) -> int:
        return work(request)
