"""A handler that tells what it sees of Linux."""

import ctypes
import os
import select
import signal
import socket
import sys
from pathlib import Path


def linux_traits(_: object) -> dict[str, bool]:
    found = {
        "platform": sys.platform == "linux",
        "os": hasattr(os, "sched_getaffinity"),
        "select": hasattr(select, "epoll"),
        "signal": hasattr(signal, "SIGRTMAX"),
        "socket": hasattr(socket, "SO_PEERCRED"),
        "C": hasattr(ctypes.CDLL(None), "prctl"),
    }
    uses = {"open": open, "list": os.listdir, "stat": os.stat, "link": os.readlink}
    for name, use in {**uses, "exists": Path.exists}.items():
        try:
            found[name] = bool(use(Path("/proc/self")))
        except OSError as error:  # a folder cannot be opened as a file
            found[name] = not isinstance(error, FileNotFoundError)
    return found
