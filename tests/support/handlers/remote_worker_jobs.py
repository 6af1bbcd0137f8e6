"""The handler of the workers with a key."""

import asyncio
import os
import re
import signal
import sys
import time
from pathlib import Path

from balancer import current, task


class Jobs:
    @task
    def echo(self, request):
        return request

    @task
    def pid(self, request):
        return os.getpid()

    @task
    def remaining_s(self, request):
        return current().remaining_s()

    @task
    def sleep(self, seconds):
        time.sleep(seconds)
        return os.getpid()

    @task(try_timeout=0.3)
    def hang_without_alarm(self, request):
        signal.signal(signal.SIGALRM, signal.SIG_IGN)
        time.sleep(600)

    @task
    def wait_for(self, path):
        Path(f"{path}.begun").touch()
        while not os.path.exists(path):
            time.sleep(0.01)
        return "finished"

    @task
    def spin(self, path):
        Path(path).touch()
        return re.match(r"(a+)+$", "a" * 80 + "b")

    @task
    def spin_once(self, path):
        return "answered" if os.path.exists(path) else self.spin(path)

    @task
    def count(self, number):
        yield from range(number)

    @task
    def append(self, path):
        with open(path, "a") as file:
            file.write("x")


class SlowStart(Jobs):
    """It starts for longer than requests wait for a dead worker at an endpoint."""

    def setup(self):
        time.sleep(3)


class ShortLived:
    """Its worker dies as soon as it has reported that it is ready."""

    def __init__(self):
        def exit_in_serve(frame, event, argument):
            if frame.f_code.co_name == "serve":
                os._exit(7)

        sys.setprofile(exit_in_serve)

    def __call__(self, request):
        return request


class BatchSizes:
    async def batch(self, requests):
        await asyncio.sleep(0.001)
        return [[request, len(requests)] for request in requests]
