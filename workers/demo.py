"""Handlers to try the cluster with: three that know one word each, and four for experiments."""

import itertools
import os
import signal
import time
from typing import Any

from balancer.errors.handler import Decline


def server1(request: Any) -> str:
    return _known(request, "hello", "Hello, welcome to the Load Balancer.")


def server2(request: Any) -> str:
    return _known(request, "world", "World! This is server 2.")


def server3(request: Any) -> str:
    return _known(request, "bye", "Goodbye! Have a great day.")


def _known(request: Any, word: str, reply: str) -> str:
    """Return the reply if the request is ``word``; otherwise leave it to the next worker."""
    if isinstance(request, str) and request.strip().lower() == word:
        return reply
    raise Decline


def echo(request: Any) -> Any:
    return request


def slow(request: Any) -> dict[str, float]:
    """Sleep for the seconds in the request: ``0.5``, ``"0.5"`` or ``{"sleep_s": 0.5, …}``."""
    sleep_s = float(request["sleep_s"] if isinstance(request, dict) else request)
    time.sleep(sleep_s)
    return {"slept_s": sleep_s, "pid": os.getpid()}


def crash(request: Any) -> Any:
    """Crash on a request such as ``"SIGSEGV"`` or ``"exit 3"``. Echo any other request."""
    words = request.split() if isinstance(request, str) else []
    match words:
        case [name] if name.upper() in signal.Signals.__members__:
            os.kill(os.getpid(), signal.Signals[name.upper()])
        case ["exit", code] if code.isdecimal():
            # sys.exit() would only raise SystemExit, and the worker answers that like any
            # exception.
            os._exit(int(code))
    return request


def hang(request: Any) -> Any:
    """Hang forever, holding the GIL, if the request is ``"hang"``. Echo any other request."""
    if request == "hang":
        # This is a single call into C that never returns, like a runaway regular expression.
        all(itertools.repeat(True))
    return request
