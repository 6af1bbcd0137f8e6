"""The function that ``measured.py`` waits with. A worker can serve it without a web framework."""

import asyncio
import os

WAIT_S = 0.1
_runs = os.open(os.environ.get("RUNS_FILE", os.devnull), os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def note_run(name: bytes) -> None:
    """Add a line to the file RUNS_FILE."""
    os.write(_runs, name + b"\n")


async def wait(name: bytes) -> str:
    note_run(name)
    await asyncio.sleep(WAIT_S)
    return "done"
