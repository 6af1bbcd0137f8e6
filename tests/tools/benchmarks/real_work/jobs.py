"""A job that computes, and kills its process if it is the first to find a certain file."""

import os
import signal
import time
from contextlib import suppress
from typing import Any

Request = dict[str, Any]

KILL_VARIABLE = "BENCHMARK_KILL_FILE"
REDIS_VARIABLE = "BENCHMARK_REDIS_SOCKET"
KILLABLE_MS = 10


def compute(work_ms):
    ends_at_s = work_ms and time.thread_time() + work_ms / 1000
    while work_ms and time.thread_time() < ends_at_s:
        sum(range(200))
    if work_ms == KILLABLE_MS:
        with suppress(FileNotFoundError):
            os.remove(os.environ[KILL_VARIABLE])
            os.kill(os.getpid(), signal.SIGKILL)
    return work_ms


def answer(request: Request) -> Request:
    compute(request["ms"])
    return request
