"""A handler for the tests of ranges. Files in the folder RANGE_FOLDER steer and record it."""

import os
import time
from pathlib import Path

FOLDER = Path(os.environ.get("RANGE_FOLDER", "/nonexistent"))
VERSION = (FOLDER / "version").read_text() if (FOLDER / "version").exists() else ""
if VERSION == "broken":
    raise RuntimeError("broken on purpose")


def note(what):
    with (FOLDER / what).open("a") as file:
        file.write(f"{os.environ['WORKER_NUMBER']}\n")


def wait_while(name):
    while (FOLDER / name).exists():
        time.sleep(0.005)


class Job:
    def setup(self):
        note("started")
        wait_while("hold_start")
        if (FOLDER / f"broken_{os.environ['WORKER_NUMBER']}").exists():
            time.sleep(0.5)  # longer than the first backoffs of the other workers
            raise RuntimeError("this GPU is broken")

    def __call__(self, request):
        if request == "not mine":
            return None
        note("begun")
        wait_while("hold_request")
        return {
            "number": int(os.environ["WORKER_NUMBER"]),
            "version": VERSION,
        }

    def close(self):
        note("closed")
        wait_while("hold_close")


def fallback(request):
    return "fallback"
