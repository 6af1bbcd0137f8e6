"""A module that sets a native handler for every signal, and reports the state of its process."""

import ctypes
import faulthandler
import gc
import json
import os
import resource
import signal
import sys
import threading

LIBC = ctypes.CDLL(None)
NATIVE = ctypes.cast(LIBC.getpid, ctypes.c_void_p).value  # a handler that lets the process go on
FAULTS = signal.SIGSEGV, signal.SIGBUS, signal.SIGFPE, signal.SIGILL
SIGNALS = sorted(signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP})
LIMITS = {"RLIMIT_LOCKS": 10} | {
    name: number for name, number in vars(resource).items() if name.startswith("RLIMIT_")
}
del LIMITS["RLIMIT_OFILE"]  # another name of RLIMIT_NOFILE
HOOKS = "excepthook", "unraisablehook", "breakpointhook", "displayhook"
ctypes.pythonapi.PyOS_getsig.restype = ctypes.c_void_p

for number in SIGNALS:
    LIBC.signal(number, ctypes.c_void_p(NATIVE))


def is_kept(number):
    return ctypes.pythonapi.PyOS_getsig(number) == NATIVE


def name_of(number):
    return signal.Signals(number).name if number < 32 else f"SIGRTMAX-{signal.SIGRTMAX - number}"


def forked_child_keeps_faults():
    if not (pid := os.fork()):
        os._exit(all(map(is_kept, FAULTS)))
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 1


def plain(request):
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    signal.set_wakeup_fd(wakeup_fd := signal.set_wakeup_fd(-1))
    return {
        **{name_of(one): [is_kept(one), one in blocked] for one in SIGNALS},
        **{name: repr(resource.getrlimit(number)) for name, number in LIMITS.items()},
        **{f"${name}": ascii(value) for name, value in os.environ.items()},
        **{f"sys.{name}": getattr(sys, name) is getattr(sys, f"__{name}__") for name in HOOKS},
        "threading.excepthook": threading.excepthook is threading.__excepthook__,
        "sys.meta_path": [type(one).__name__ for one in sys.meta_path],
        "sys.argv": len(sys.argv),
        "set_wakeup_fd": wakeup_fd >= 0,
        "faulthandler": faulthandler.is_enabled(),
        "gc.freeze": gc.get_freeze_count() > 1000,
        "gc": [gc.isenabled(), *gc.get_threshold(), len(gc.callbacks)],
        "interpreter": [sys.getrecursionlimit(), sys.getswitchinterval(), repr(sys.getprofile())],
        "forked child": forked_child_keeps_faults(),
    }


async def awaited(request):
    return plain(request)


async def app(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": json.dumps(plain(0)).encode()})
