"""Find what a handler's import has left behind that a forked worker could not use. Linux only.

A fork copies only the thread that calls it, and shares all open files. A worker would wait for ever
for a thread pool that it lacks, or mix its data with that of the other workers.
"""

import dis
import fcntl
import os
import sys
import sysconfig
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from traceback import walk_stack
from types import BuiltinFunctionType, FrameType, ModuleType, NoneType

from balancer.process.process_state import descendants

MOVE_TO_SETUP = "move that into setup()"

_FORK_SAFE_THREADS = {"jemalloc_bg_thd"}
_SERVING_MODULES = {"asyncio", "concurrent", "multiprocessing", "queue"}
"""A thread that waits in one of these modules does work that other threads wait for."""
_STATELESS = (ModuleType, BuiltinFunctionType, NoneType, int, float, str, bytes)
_STORES = {"STORE_GLOBAL", "STORE_DEREF", "STORE_ATTR", "STORE_SUBSCR"}


def open_descriptors() -> dict[int, str]:
    """Return what each open file descriptor refers to, such as a path or ``socket:[123]``."""
    found = {}
    for name in os.listdir("/proc/self/fd"):
        with suppress(OSError):  # the descriptor of this listing
            found[int(name)] = os.readlink(f"/proc/self/fd/{name}")
    return found


def thread_ids() -> set[int]:
    """Return the kernel's ids of all threads of this process."""
    return {*map(int, os.listdir("/proc/self/task"))}


def find_hazard(
    descriptors: Mapping[int, str], threads: Iterable[threading.Thread], own_ids: set[int]
) -> str:
    """Return why this process cannot be forked safely, with the fix; empty if it can.

    ``descriptors`` and ``threads`` are those that the handler has opened and started. ``own_ids``
    are the threads that the process had before.
    """
    return next(_hazards(descriptors, threads, own_ids), "")


def _hazards(
    descriptors: Mapping[int, str], threads: Iterable[threading.Thread], own_ids: set[int]
) -> Iterator[str]:
    cuda = sys.modules.get("torch.cuda")
    has_gpu = any(path.startswith(("/dev/nvidia", "/dev/kfd")) for path in descriptors.values())
    if has_gpu or (cuda is not None and cuda.is_initialized()):
        yield "CUDA is initialised; use the GPU only from setup() on"
    if names := _native_threads(own_ids):
        yield (
            f"a native thread pool runs ({', '.join(sorted(set(names)))}: {len(names)}); "
            "load with one thread, and set more threads or create the session in setup()"
        )
    frames = sys._current_frames()
    for thread in threads:
        if thread.ident in frames and (need := _why_needed(frames[thread.ident])):
            yield f"the thread {thread.name!r} {need}; {MOVE_TO_SETUP}"
    for pid in descendants(os.getpid()):
        yield f"it has started a process (pid {pid}); {MOVE_TO_SETUP}"
    for descriptor, target in descriptors.items():
        if target.startswith(("pipe:", "anon_inode:")):
            yield f"it holds an event loop or a pipe ({target}); {MOVE_TO_SETUP}"
        elif os.path.isfile(f"/proc/self/fd/{descriptor}") and _writes_in_place(descriptor):
            yield f"it has opened {target} for writing; {MOVE_TO_SETUP}"


def _native_threads(own_ids: set[int]) -> list[str]:
    """Return the names of the threads that Python has not started."""
    others = thread_ids() - own_ids - {thread.native_id for thread in threading.enumerate()}
    names = []
    for number in others:
        with suppress(OSError):  # it has ended
            names.append(Path(f"/proc/self/task/{number}/comm").read_text().strip())
    return [name for name in names if name not in _FORK_SAFE_THREADS]


def _why_needed(innermost: FrameType) -> str:
    """Return why a worker would need the Python thread of this stack; empty if it would not.

    Other threads, such as the monitor of a progress bar, are simply missing in the workers.
    """
    for frame, _ in walk_stack(innermost):
        if frame.f_globals.get("__name__", "").partition(".")[0] in _SERVING_MODULES:
            return "serves a pool, a queue or an event loop"
        path = frame.f_code.co_filename
        is_library = path.startswith(sysconfig.get_path("stdlib")) or "-packages/" in path
        if not is_library and _touches_state(frame):
            return "shares data or a lock with the handler"
    return ""


def _touches_state(frame: FrameType) -> bool:
    """Return True unless the running function uses only modules and constants."""
    named = [frame.f_globals.get(name) for name in frame.f_code.co_names]
    if not all(isinstance(one, _STATELESS) for one in (*named, *frame.f_locals.values())):
        return True
    return any(one.opname in _STORES for one in dis.get_instructions(frame.f_code))


def _writes_in_place(descriptor: int) -> bool:
    """Return True for a file that is written like a database. Appending is safe to share."""
    flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
    return flags & os.O_ACCMODE != os.O_RDONLY and not flags & os.O_APPEND
