"""Handlers for the tests of key changes and of two clusters."""

import os
import time
from pathlib import Path


def work(request):
    """Return the request. For a folder, leave a file there and wait for the file "go"."""
    if isinstance(request, str):
        Path(request, f"begun-{os.getpid()}-{time.monotonic_ns()}").touch()
        while not Path(request, "go").exists():
            time.sleep(0.01)
    return request


def count(number):
    yield from range(number)
