"""Let workers be forked after the import has created a lock of ``multiprocessing``, as tqdm does.

With the start methods spawn and forkserver, each lock is a file in /dev/shm, so that a child can
open it by name. A helper process, the resource tracker, removes the files that are left at the end.
The template removes the files and ends the tracker, which leaves the locks as they are with the
start method fork. A worker gives its copy of a lock a name only when it passes it to a child.
"""

import os
import signal
from collections.abc import Collection
from contextlib import suppress
from functools import cache
from multiprocessing import resource_tracker, util
from os import getpid  # a call of os.getpid would count as one by the handler
from typing import Any

from balancer.process.assumptions import private
from balancer.process.process_state import descendants
from balancer.worker.preload.after_fork import copy_in_place
from balancer.worker.preload.fork_safe import active_finalizers, instances_of

_FOLDER = "/dev/shm"


def end_resource_tracker(tracked: Collection[tuple[str, str]]) -> None:
    """End the tracker if it is the only child, and only locks are among the ``tracked`` names and
    kinds. Another child may still open a lock, and workers would share any other kind."""
    tracker = private(resource_tracker, "_resource_tracker")
    pid = private(tracker, "_pid")
    if [*descendants(getpid())] != [pid]:
        return
    if all(kind == "semaphore" for _, kind in [*tracked]):
        remove_lock_names()
    if not tracked:
        # It would end by itself, but only after each process has closed its pipe.
        os.kill(pid, signal.SIGKILL)
        with suppress(ChildProcessError):  # the handler may ignore SIGCHLD
            private(tracker, "_stop")()


def remove_lock_names() -> None:
    """Remove the file of each lock, as ``multiprocessing`` does at the end of a program."""
    for finalizer, function in active_finalizers():
        if getattr(function, "__module__", None) == "multiprocessing.synchronize":
            finalizer()


def named_locks() -> list[tuple[Any, int]]:
    """Return each lock that can be passed to a spawned child, with the address of its memory."""
    locks = instances_of("multiprocessing.synchronize", "Semaphore", "Lock", "RLock")
    native = [(lock, private(lock, "_semlock")) for lock in locks]
    return [(lock, private(one, "handle")) for lock, one in native if private(one, "name")]


def name_on_demand(lock: Any, address: int) -> None:
    """Move a lock of this new worker into a file that gets a name when the lock is first pickled.
    Until then, a worker needs no tracker, and leaves nothing behind if it is killed."""
    descriptor = os.open(_FOLDER, os.O_TMPFILE | os.O_RDWR, 0o600)
    os.ftruncate(descriptor, size_bytes := os.sysconf("SC_PAGESIZE"))
    copy_in_place(address, size_bytes, descriptor)
    old_name, old_state = lock._semlock.name, lock.__getstate__
    new_name = cache(lambda: _give_name(descriptor))
    # If a Python pickles the lock in another way, the child fails, because the old name is gone.
    lock.__getstate__ = lambda: tuple(new_name() if one == old_name else one for one in old_state())


def _give_name(descriptor: int) -> str:
    """Make a file without a name a named semaphore (sem_overview(7)) until this process ends."""
    name = f"/mp-{os.urandom(8).hex()}"
    path = f"{_FOLDER}/sem.{name[1:]}"
    # Only with a src_dir_fd does each Python follow the symbolic link.
    os.link(f"/proc/self/fd/{descriptor}", path, src_dir_fd=descriptor)
    resource_tracker.register(name, "semaphore")

    def remove() -> None:
        os.unlink(path)
        resource_tracker.unregister(name, "semaphore")

    util.Finalize(None, remove, exitpriority=-1)  # below 0, it waits for the children's end
    return name
