"""Write a worker's log as records, from which its parent makes a log in JSON."""

import io
import os
import sys
import threading
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

from balancer.process.output_records import OutputRecord, encode_record
from balancer.worker.logs.exception_text import format_traceback

STDERR = 2
is_on = False
current_id: Callable[[], str] = str
"""Returns the id of the running request. Raises RuntimeError outside a request."""
_lock = threading.RLock()
"""A full pipe would mix the long records of two threads."""


def switch_on(find_id: Callable[[], str]) -> None:
    """Write errors, uncaught exceptions and what ``logging`` prints as records from now on."""
    global is_on, current_id
    is_on, current_id = True, find_id
    os.register_at_fork(after_in_child=_renew_lock)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    sys.excepthook = lambda kind, error, frames: _write_uncaught("the worker", error)
    threading.excepthook = _write_uncaught_in_thread
    if "logging" in sys.modules:
        _import_bridge()
    else:
        sys.meta_path.insert(0, _LoggingFinder())


def write(record: OutputRecord) -> None:
    line = encode_record(record)
    with _lock:
        while line:
            line = line[os.write(STDERR, line) :]


def _renew_lock() -> None:
    global _lock
    _lock = threading.RLock()


def _write_uncaught(who: str, error: BaseException) -> None:
    write(OutputRecord(f"{who} raised: {format_traceback(error)}", "error"))


def _write_uncaught_in_thread(found: threading.ExceptHookArgs) -> None:
    if found.exc_value is not None and found.exc_type is not SystemExit:
        _write_uncaught(f"the thread {found.thread and found.thread.name!r}", found.exc_value)


def _import_bridge() -> None:
    import_module("balancer.worker.logs.logging_bridge")


class _LoggingFinder:
    """Imports the bridge right after ``logging``. A handler that does not log waits for neither."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == "logging" else None
        if spec is not None and spec.loader is not None:
            run = spec.loader.exec_module

            def run_and_import_bridge(module: ModuleType) -> None:
                run(module)
                _import_bridge()

            spec.loader.exec_module = run_and_import_bridge  # type: ignore[method-assign]
        return spec
