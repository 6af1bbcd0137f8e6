"""The handler. Its import takes as many seconds as the variable IMPORT_S says."""

import os
import time

time.sleep(float(os.environ.get("IMPORT_S", "0")))


def sleep(seconds: float) -> float:
    time.sleep(seconds)
    return seconds
