"""Handlers that crash in C code."""

import ctypes
import os
import threading

ALL_HAVE_BEGUN = threading.Barrier(110)

if os.environ.get("CRASH_AT_IMPORT"):
    ctypes.string_at(0)


def crash(_):
    ctypes.string_at(0)


async def crash_in_task(request):
    crash(request)


def crash_in_child(request):
    if (pid := os.fork()) == 0:
        crash(request)
    os.waitpid(pid, 0)
    return "survived"


def wait_for_crashing_thread(request):
    thread = threading.Thread(target=ctypes.string_at, args=(0,))
    thread.start()
    thread.join()


def crash_among_newer_threads(request):
    """Crash in request 0 when all requests have begun, so that none is left for the next worker."""
    ALL_HAVE_BEGUN.wait()
    if request:
        threading.Event().wait()
    crash(request)
