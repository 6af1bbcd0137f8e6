"""Handlers for the tests of clusters with concurrency."""

import asyncio
import os
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from balancer import current, replace_worker

_spoilt = Path(os.environ.get("SPOILT_FOLDER", "/nonexistent"))


async def wait(request: dict[str, Any]) -> int:
    """Wait until there is a file ``until``, and return the pid. ``block`` stops the event loop in
    the first attempt. A process fails every request once there is a file named after its pid."""
    if (_spoilt / str(os.getpid())).exists():
        raise RuntimeError("spoilt")
    if request.get("block") and current().attempt == 1:
        time.sleep(600)
    if request.get("replace"):
        replace_worker("asked by the test")
    await asyncio.sleep(request.get("sleep_s", 0))
    while "until" in request and not Path(request["until"]).exists():
        await asyncio.sleep(0.01)
    return os.getpid()


async def ticks(request: str) -> AsyncIterator[int]:
    """Yield the pid: for ever, or once."""
    yield os.getpid()
    while request == "for ever":
        await asyncio.sleep(0.05)
        yield os.getpid()


class Batched:
    def batch(self, requests: list[Any]) -> list[Any]:
        return requests
