"""``jobs.work`` in a module whose import waits for the file that ``START_GATE`` names."""

import os
import time

from tests.support.handlers.jobs import work

__all__ = ["work"]

while not os.path.exists(os.environ["START_GATE"]):
    time.sleep(0.01)
