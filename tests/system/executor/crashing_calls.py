"""Calls that crash while their worker has several threads.

They are not in the test's module, because each worker would then import pytest.
"""

import ctypes
import resource
import threading

libc = ctypes.CDLL(None)


def without_core_dumps():
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def crash_here():
    libc.strlen(None)


def crash_in_python_thread():
    (thread := threading.Thread(target=crash_here)).start()
    thread.join()


def crash_in_native_thread():
    thread = ctypes.c_ulong()
    libc.pthread_create(ctypes.byref(thread), None, libc.strlen, None)
    libc.pthread_join(thread, None)


def beside_idle_threads(crash, threads, depth):
    for _ in range(threads):
        is_deep = threading.Event()
        threading.Thread(target=stay_idle, args=(depth, is_deep), daemon=True).start()
        is_deep.wait()
    crash()


def stay_idle(depth, is_deep):
    if depth:
        stay_idle(depth - 1, is_deep)
    is_deep.set()
    threading.Event().wait()
