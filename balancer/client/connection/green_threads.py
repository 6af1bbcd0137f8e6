"""What a client must do differently once gevent has turned threads into greenlets.

gevent can patch threads, ``select`` and ``queue`` separately. If it has made threads greenlets, all
waits of a client let other greenlets run, whatever else it has patched. Otherwise mailboxes must
work between real threads, and only a patched ``select`` lets other greenlets run.
"""

import importlib
import select
import sys
import threading
from _queue import SimpleQueue
from types import BuiltinFunctionType
from typing import Any


def queue_class() -> "type[SimpleQueue[Any]]":
    """Return the class for a mailbox. ``queue.SimpleQueue`` may be patched although threads are
    not, or the reverse."""
    if not _has_green_threads():
        return SimpleQueue
    green: type[SimpleQueue[Any]] = importlib.import_module("gevent.queue").Queue
    return green


def poll_class() -> "type[select.poll]":
    """Return the class with which a thread polls. If threads are greenlets, the system's poll would
    stop all of them."""
    module = importlib.import_module("gevent.select") if _has_green_threads() else select
    chosen: type[select.poll] = module.poll
    return chosen


def current_hub() -> Any:
    """Return gevent's event loop of this real thread, or None if threads are not greenlets."""
    return sys.modules["gevent"].get_hub() if _has_green_threads() else None


def _has_green_threads() -> bool:
    return type(threading.get_ident) is not BuiltinFunctionType and "gevent" in sys.modules
