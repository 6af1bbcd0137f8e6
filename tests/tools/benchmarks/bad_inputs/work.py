"""The function of the batch, in a module whose import is slow."""

import os
import signal
import time

IMPORT_S = 0.5
CALL_S = 0.005
HANG_S = 20


def compute(seconds):
    until = time.process_time() + seconds
    while time.process_time() < until:
        pass


def negate(item):
    if item == "crash":
        os.kill(os.getpid(), signal.SIGSEGV)
    if item == "hang":
        compute(HANG_S)
        return "the call was not ended"
    compute(CALL_S)
    return -item


compute(IMPORT_S)
