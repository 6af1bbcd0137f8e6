"""A handler that writes down when each run begins and ends, and ends when the test lets it."""

import time
from pathlib import Path

from balancer import task


def note(folder, text):
    with Path(folder, "runs").open("a") as file:
        print(text, file=file)


def run(folder, name):
    note(folder, f"{name} begins")
    while not Path(folder, "gate").exists():
        time.sleep(0.02)
    note(folder, f"{name} ends")
    return name


class Jobs:
    @task
    def job(self, folder, name):
        return run(folder, name)

    @task
    def rows(self, folder, name):
        yield run(folder, name)
        yield "last"

    @task
    def quick(self):
        return "quick"
