"""A handler that takes 5 s to import, and whose process crashes on every twentieth number."""

import os
import signal
import time

time.sleep(5)


def double(number):
    if number % 20 == 10:
        os.kill(os.getpid(), signal.SIGKILL)
    return 2 * number
