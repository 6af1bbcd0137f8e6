"""A handler whose import waits for the file that ``START_GATE`` names. A request with ``end`` ends
the process in that way, after it has removed that file if it says ``holds_next_load``."""

import ctypes
import os
import time

from tests.support.handlers import gated_start
from tests.support.waiting import NEVER_S


def work(request):
    answer = gated_start.work(request)
    if request.get("holds_next_load"):
        os.unlink(os.environ["START_GATE"])
    if "end" in request:
        {"signal": read_null, "exit": leave, "memory": fill_memory}[request["end"]]()
    return answer


def read_null():
    ctypes.string_at(0)


def leave():
    os._exit(7)


def fill_memory():
    return b"x" * (150 << 20), time.sleep(NEVER_S)
