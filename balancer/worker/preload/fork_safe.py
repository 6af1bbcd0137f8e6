"""The short list of what an import may leave behind, because it is known to survive a fork.

Add an entry only after reading the library's code. A name stands for a module and all below it.
"""

import gc
import socket
import sys
import threading
from collections.abc import Collection, Iterator
from contextlib import suppress
from multiprocessing import util
from typing import Any

from balancer.process.assumptions import private

NATIVE_THREADS = {"jemalloc_bg_thd"}
"""It only returns free memory to the system."""

DEVICES = {"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom"}

PID_READERS = {
    *("joblib", "logging", "psutil._pslinux"),  # for one record, or for a name that is used at once
    *("filelock", "multiprocessing.util", "sentry_sdk", "tempfile", "threading"),  # to see a fork
}
"""A lock of ``filelock`` that is kept does not survive a fork, but it also has a finalizer."""

EXIT_FUNCTIONS = {
    *("logging", "multiprocessing.util", "weakref"),
    *("certifi", "fastapi", "filelock", "huggingface_hub.utils", "matplotlib", "onnx"),
    *("PIL", "pyarrow", "sentry_sdk", "torch", "tqdm"),
}
"""Modules whose exit functions flush or free only what one process owns. Some also remove their
temporary files, but those are a hazard of their own."""

FINALIZERS = {
    *("asyncio", "gzip", "multiprocessing.resource_tracker", "subprocess", "tempfile", "zipfile"),
    *("django", "joblib", "lightgbm.basic", "numpy", "torch", "tqdm", "urllib3", "xgboost"),
}
"""Modules whose finalizers a worker can do without. They free memory, or close what is a hazard of
its own while it is open."""

TEMPORARY_FILES = {"torch.distributed.nn.jit"}
"""Some versions of PyTorch create a directory at import, for generated code that is the same in
all processes."""


def is_among(module: str, names: Collection[str]) -> bool:
    return any(f"{module}.".startswith(f"{name}.") for name in names)


def is_harmless_thread(thread: threading.Thread) -> bool:
    """Return True for the monitor of tqdm, which only redraws progress bars."""
    return type(thread).__module__ == "tqdm._monitor"


def pooled_connections() -> set[int]:
    """Return the descriptors of the idle HTTP connections of urllib3 (requests) and httpcore
    (httpx). Their pools replace a connection that they find closed."""
    found = set()
    for pool in instances_of("urllib3.connectionpool", "HTTPConnectionPool"):
        with suppress(Exception):  # closed, or a version with other attributes
            found |= {one.sock.fileno() for one in pool.pool.queue if one and one.sock}
    for module in ("httpcore", "httpcore2"):
        for connection in instances_of(module, "HTTP11Connection"):
            with suppress(Exception):
                if connection.is_idle():
                    found.add(connection._network_stream.get_extra_info("socket").fileno())
    return found


def log_sockets() -> Iterator[int]:
    """Yield the descriptors through which logging sends datagrams. Workers can share them, because
    nothing is received."""
    for handler in instances_of("logging.handlers", "SysLogHandler", "DatagramHandler"):
        found = getattr(handler, "socket", None) or getattr(handler, "sock", None)
        if found is not None and found.type == socket.SOCK_DGRAM:
            yield found.fileno()


def active_finalizers() -> list[tuple[Any, Any]]:
    """Return each finalizer of ``multiprocessing`` that has not run yet, with its function."""
    finalizers = [*private(util, "_finalizer_registry").values()]
    return [(one, private(one, "_callback")) for one in finalizers]


def instances_of(module: str, *names: str) -> list[Any]:
    """Return all instances of these classes; none if their module is not imported."""
    if module not in sys.modules:
        return []
    kinds = tuple(getattr(sys.modules[module], name, ()) for name in names)
    # Not isinstance(), which makes lazy proxies load their objects.
    return [one for one in gc.get_objects() if issubclass(type(one), kinds)]
