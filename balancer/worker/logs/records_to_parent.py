"""Write a worker's log to stderr as encoded records, from which its parent process makes a JSON
log."""

import io
import json
import os
import sys
import threading
from collections.abc import Callable

from balancer.system.process.output_records import OutputRecord, encode_record
from balancer.system.process.worker_protocol import LOG_FILES_VARIABLE
from balancer.worker.logs.exception_text import format_traceback

STDERR = 2
is_on = False
current_id: Callable[[], str] = str
"""A function that returns the id of the running request, and raises RuntimeError if none is
running."""
files_of_program: list[str] = []
"""The log files of the user's program that has started the ``Cluster``. That program writes this
worker's errors to these files, so the worker must not write them there again."""
_lock = threading.RLock()
"""Held while a record is written. If the pipe is full, a long record takes several writes, and the
records of two threads could otherwise get mixed."""


def switch_on(find_id: Callable[[], str]) -> None:
    """Write errors and uncaught exceptions as records from now on."""
    global is_on, current_id
    is_on, current_id = True, find_id
    files_of_program[:] = json.loads(os.environ.pop(LOG_FILES_VARIABLE, "[]"))
    os.register_at_fork(after_in_child=_renew_lock)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    sys.excepthook = lambda kind, error, frames: _write_uncaught("the worker", error)
    threading.excepthook = _write_uncaught_in_thread


def write(record: OutputRecord) -> None:
    line = encode_record(record)
    with _lock:
        while line:
            line = line[os.write(STDERR, line) :]


def _renew_lock() -> None:
    global _lock
    _lock = threading.RLock()


def _write_uncaught(who: str, error: BaseException) -> None:
    write(OutputRecord(f"{who} raised: {format_traceback(error)}", "error", is_diagnostic=True))


def _write_uncaught_in_thread(found: threading.ExceptHookArgs) -> None:
    if found.exc_value is not None and found.exc_type is not SystemExit:
        _write_uncaught(f"the thread {found.thread and found.thread.name!r}", found.exc_value)
