"""The handler of every row."""

import os
from typing import Any

from tests.support.handlers import jobs


def work(request: Any) -> Any:
    """Do what the request says. Return its number, so that a wrong answer can be recognized."""
    is_broken = str(request.get("broken_worker")) == os.environ.get("WORKER_NUMBER")
    jobs.work({**request, "do": "crash", "sleep_s": 0.0} if is_broken else request)
    return request.get("number", "no number")
