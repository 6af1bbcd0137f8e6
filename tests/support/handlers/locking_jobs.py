"""Handlers whose first attempt hangs with a lock on the request's file, which only the end of that
run releases. A later attempt says whether it has got the lock."""

import asyncio
import fcntl
import os
import time
from pathlib import Path

from balancer import current


def locks(file):
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


class Jobs:
    def in_thread(self, path):
        with open(path, "a") as file:
            is_alone = locks(file)
            while current().attempt == 1 and not os.path.exists(f"{path}.go"):
                time.sleep(0.01)
        Path(f"{path}.ended").touch()
        return "alone" if is_alone else "beside the first run"

    async def in_task(self, path):
        with open(path, "a") as file:
            is_alone = locks(file)
            try:
                await asyncio.sleep(3600 if current().attempt == 1 else 0)
            except asyncio.CancelledError:
                await asyncio.sleep(0.3)  # a cleanup that takes a while
                raise
        return "alone" if is_alone else "beside the first run"

    async def block_loop(self, path):
        return self.in_thread(path)
