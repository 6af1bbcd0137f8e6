"""Functions that are marked as tasks, for real worker processes."""

import asyncio
import itertools
import math
import os
import signal
import time
from typing import Any

from balancer import current, task


@task
def half(request: int) -> int:
    """Return half of a number."""
    return request // 2


@task(try_timeout=0.3)
def sleep(request: Any) -> Any:
    """Sleep, or hold the GIL for ever."""
    if request == "hold the GIL":
        all(itertools.repeat(True))
    time.sleep(request)
    return "slept"


@task(try_timeout=600)
def time_left(request: Any) -> float:
    return signal.getitimer(signal.ITIMER_REAL)[0]


@task(try_timeout=600)
def overrun(request: Any) -> None:
    """Hold the GIL beyond the limit."""
    _use_up_the_time()
    all(itertools.repeat(True))


@task(try_timeout=600)
async def overrun_async(request: Any) -> None:
    _use_up_the_time()
    await asyncio.Event().wait()


def _use_up_the_time() -> None:
    # With a short limit, a slow worker would be ended before it has entered the task.
    left_s, _ = signal.setitimer(signal.ITIMER_REAL, 0.02)
    if not left_s:
        os._exit(1)


@task(try_timeout=math.inf)
def patient(request: Any) -> Any:
    return request


@task(retries=1)
def attempt(request: Any) -> int:
    return current().attempt


@task(retries=0)
def crash(request: Any) -> None:
    os.abort()


class Methods:
    @task(try_timeout=0.3)
    def sleep(self, request: float) -> str:
        time.sleep(request)
        return "slept"

    @task
    def echo(self, request: Any) -> Any:
        return request


class Callable:
    @task(try_timeout=600)
    def __call__(self, request: Any) -> float:
        return time_left(request)
