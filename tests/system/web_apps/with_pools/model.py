"""A function that does what its text says, at the first attempt."""

import os
import signal
import time
from pathlib import Path

from balancer import current
from tests.support.waiting import NEVER_S, wait_until

wait_until(lambda: not Path("hold-import").exists())


def shout(text):
    if text == "crash" and current().attempt == 1:
        os.kill(os.getpid(), signal.SIGSEGV)
    if text == "hang" and current().attempt == 1:
        time.sleep(NEVER_S)
    if text == "slow":
        time.sleep(11)  # above the default limit of a view
    return [404, [], b""] if text == "response" else text.upper()
