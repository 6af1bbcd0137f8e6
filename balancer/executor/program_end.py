"""End the Executors that are still open when the program ends."""

import sys
import threading
import weakref
from concurrent.futures import wait
from contextlib import suppress
from multiprocessing.util import Finalize

from balancer.executor.manager import Manager

_BEFORE_QUEUES_CLOSE = 100
_managers: "weakref.WeakSet[Manager]" = weakref.WeakSet()
_finalizers: list[Finalize] = []


def end_with_program(manager: Manager) -> None:
    _managers.add(manager)
    # multiprocessing waits for its processes at the exit. It forgets its finalizers in a child.
    if not _finalizers or not _finalizers[0].still_active():
        _finalizers[:] = [Finalize(None, _end_all, exitpriority=_BEFORE_QUEUES_CLOSE)]


def _end_all(may_be_needed: bool = False) -> None:
    """Run the calls that are still open, but not after Ctrl-C. Then end the workers."""
    managers = [manager for manager in list(_managers) if not manager.is_foreign]
    with suppress(KeyboardInterrupt):
        if getattr(sys, "last_type", None) is not KeyboardInterrupt:
            for manager in managers:
                wait(list(manager.open)) if may_be_needed else manager.close()
            for manager in [] if may_be_needed else managers:
                manager.wait()
            return
    for manager in managers:
        manager.interrupt()
        manager.wait()


with suppress(RuntimeError):  # the program is ending already
    # This runs before ``atexit``, and before the end of other threads, which may go on to submit.
    threading._register_atexit(  # type: ignore[attr-defined]
        lambda: _end_all(may_be_needed=sum(not one.daemon for one in threading.enumerate()) > 1)
    )
