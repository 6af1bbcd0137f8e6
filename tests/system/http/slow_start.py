"""A handler whose module is imported only when the file that ``RELEASE`` names exists."""

import os
import time
from typing import Any

from balancer import task

while not os.path.exists(os.environ["RELEASE"]):
    time.sleep(0.01)


@task
def late(request: Any) -> str:
    return "late"
