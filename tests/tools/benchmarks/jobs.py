"""What the workers of all contestants run: a job returns its request, so that all is checked."""

import time
from typing import Any


def echo(request: Any) -> Any:
    return request


def work(request: Any) -> Any:
    """Use up the processor time of ``[number, cpu_s]``, however long it takes to get it."""
    until = time.thread_time() + request[1]
    while time.thread_time() < until:
        pass
    return request


def sleep(request: Any) -> Any:
    """Sleep for the time of ``[number, seconds]``, as if the work ran on a core of its own."""
    time.sleep(request[1])
    return request
