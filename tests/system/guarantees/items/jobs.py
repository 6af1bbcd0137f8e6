"""The handlers. They write a journal, and the test steers them with files in the same folder."""

import os
import time
from pathlib import Path

POLL_S = 0.02


class Plain:
    def setup(self):
        if _file("broken").exists():
            _note("failed_start")
            raise ConnectionError("the database is away")
        while not _file("may_load").exists():
            time.sleep(POLL_S)

    def __call__(self, item):
        for _ in _run(**item):
            time.sleep(POLL_S)
        return f"result {item['number']}"


class Async(Plain):
    async def __call__(self, item):
        import asyncio  # a plain worker starts faster without it

        for _ in _run(**item):
            await asyncio.sleep(POLL_S)
        return f"result {item['number']}"


def _run(number, work_s, harm):
    """Yield for as long as the item runs."""
    _note("began", number)
    while not _file("may_harm" if harm else "may_work").exists():
        yield
    if harm:
        _note("harmed", number)
        while harm == "hang":
            time.sleep(1)  # in a lane, this blocks the event loop
        os._exit(1)
    done_at = time.monotonic() + work_s
    while time.monotonic() < done_at and not _file("may_hurry").exists():
        yield


def _note(what, number=-1):
    with _file("journal").open("a") as journal:
        journal.write(f"{what} {number} {os.getpid()}\n")


def _file(name):
    return Path(os.environ["JOBS_FOLDER"], name)
