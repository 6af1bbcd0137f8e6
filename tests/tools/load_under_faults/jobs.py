"""The handler of every row. Its import takes ``LOAD_S`` seconds."""

import ctypes
import os
import time
from typing import Any

from tests.support.handlers import jobs

time.sleep(float(os.environ.get("LOAD_S", 0)))


def work(request: Any) -> Any:
    """Do what the request says. Return its number, so that a wrong answer can be recognized."""
    is_broken = str(request.get("broken_worker")) == os.environ.get("WORKER_NUMBER")
    jobs.work({**request, "do": "crash", "sleep_s": 0.0} if is_broken else request)
    if request.get("segfaults"):
        ctypes.string_at(0)
    return request.get("number", "no number")
