"""End each ``Executor`` with the program: finish its open calls, then end its workers."""

import os
import sys
import threading
import weakref
from concurrent.futures import wait
from contextlib import suppress
from typing import Any, Protocol

from balancer.system.process.supported_python import assumption

with assumption("multiprocessing.util.Finalize has changed") as check:
    from multiprocessing.util import Finalize

    check((_sample := Finalize(None, int, exitpriority=0)).still_active())
    _sample.cancel()


class Endable(Protocol):
    """The members of ``Manager`` (``manager.py``) that this module uses."""

    open: dict[Any, Any]

    @property
    def is_foreign(self) -> bool: ...
    def close(self) -> None: ...
    def interrupt(self) -> None: ...
    def wait(self) -> None: ...


_BEFORE_QUEUES_CLOSE = 100
"""The priority of our exit function in multiprocessing. It is high, so that open calls finish
before multiprocessing closes the queues that they may use."""
_managers: weakref.WeakSet[Endable] = weakref.WeakSet()
_finalizers: dict[int, Finalize] = {}
"""Our exit function in multiprocessing, by the pid of the process that has registered it."""


def end_with_program(manager: Endable) -> None:
    """Have the manager finish its calls and end its workers when the program ends."""
    _managers.add(manager)
    # When the program exits, multiprocessing waits for its child processes, so a finalizer must end
    # the workers first. Each process needs a finalizer of its own, because multiprocessing ignores
    # those that were inherited from another process. It also clears all finalizers when a
    # ``Process`` begins to run, so register ours again if it is no longer active.
    if (pid := os.getpid()) not in _finalizers or not _finalizers[pid].still_active():
        _finalizers[pid] = Finalize(None, _end_all, exitpriority=_BEFORE_QUEUES_CLOSE)


def _end_all(keeps_open: bool = False) -> None:
    """End all Executors at exit. Their open calls still run, except after Ctrl-C.

    With ``keeps_open``, other threads still run and may submit more calls. Then only wait for
    the open calls, and leave the Executors open.
    """
    managers = [manager for manager in list(_managers) if not manager.is_foreign]
    with suppress(KeyboardInterrupt):
        # ``sys.last_exc`` exists once an exception has ended the program.
        if type(getattr(sys, "last_exc", None)) is not KeyboardInterrupt:
            for manager in managers:
                if keeps_open:
                    wait(list(manager.open))
                else:
                    manager.close()
            for manager in [] if keeps_open else managers:
                manager.wait()
            return
    for manager in managers:
        manager.interrupt()
        manager.wait()


def register_exit_hook() -> None:
    """Register an exit hook with ``threading`` that waits for the open calls. These hooks run in
    reverse order, so the calls finish before any hook that was registered earlier."""
    # ``_register_atexit`` raises RuntimeError if the program is already exiting.
    with assumption("threading has no _register_atexit"), suppress(RuntimeError):
        # This hook runs before ``atexit`` functions, and before Python waits for the other threads.
        # Those threads may still submit calls.
        threading._register_atexit(  # type: ignore[attr-defined]
            lambda: _end_all(keeps_open=sum(not one.daemon for one in threading.enumerate()) > 1)
        )


register_exit_hook()
