"""Handlers whose first attempt hangs. Each run appends what it does to the file that it is
given."""

import asyncio
import os
import time

from balancer import current


def note(path, event):
    with open(path, "a") as file:
        file.write(f"{os.getpid()} {event}\n")


def work(path):
    if isinstance(path, float):
        time.sleep(path)
    elif current().attempt > 1:
        note(path, "again")
    else:
        try:
            while True:
                note(path, "runs")
                time.sleep(0.01)
        finally:
            note(path, "unwinds")
    return "done"


async def work_in_lane(path):
    if current().attempt > 1:
        note(path, "again")
        return "done"
    try:
        note(path, "runs")
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0.5)  # time for a run or an error that would not wait
        note(path, "unwinds")
