"""The functions that every cluster serves: they sleep and name their process."""

import os
import signal
import time
from typing import Any

WORK_S = 0.005


def old(request: dict[str, Any]) -> dict[str, Any]:
    """Serve an image with the model that most requests go to."""
    return _work(request) | {"function": "old"}


def new(request: dict[str, Any]) -> dict[str, Any]:
    """Serve an image with the model that gets a small share."""
    return _work(request) | {"function": "new"}


def text(request: dict[str, Any]) -> dict[str, Any]:
    return _work(request) | {"function": "text"}


def sleep(request: dict[str, Any]) -> dict[str, Any]:
    """Wait for as long as the request says."""
    time.sleep(request["sleep_s"])
    return {"pid": os.getpid()}


def _work(request: dict[str, Any]) -> dict[str, Any]:
    time.sleep(WORK_S / 2)
    if "kill" in request:
        _die_once(request["kill"])
    time.sleep(WORK_S / 2)
    return {"pid": os.getpid()}


def _die_once(path: str) -> None:
    """Kill this process, unless the request has killed one before: then the file exists."""
    try:
        with open(path, "x") as file:
            file.write(f"{os.getpid()} {time.monotonic()}")
    except FileExistsError:
        return
    os.kill(os.getpid(), signal.SIGKILL)
