"""Handlers for ``map`` with ``chunksize``."""

import asyncio
import os
import signal
from pathlib import Path

from balancer import BadRequest, Decline, current, task

shared = []


def show(request):
    if isinstance(request, dict) and "die_once" in request:
        mark = Path(request["die_once"])
        if not mark.exists():
            mark.touch()
            os.kill(os.getpid(), signal.SIGKILL)
    return [repr(request), request]


class Jobs:
    @task
    def show(self, request):
        return show(request)

    @task
    async def show_later(self, request):
        await asyncio.sleep(0)
        return show(request)

    @task(unpack=True, validate=True)
    def scale(self, number: int, factor: int = 2):
        return number * factor

    @task
    def reuse(self, request):
        shared[:] = [request]
        return shared

    @task
    def note(self, path):
        Path(path).touch()

    @task
    def files(self, name):
        (current().temp_dir / name).touch()
        return os.listdir(current().temp_dir)

    @task
    async def files_later(self, name):
        return self.files(name)

    @task
    def request_id(self, request):
        return current().id

    @task
    def act(self, request):
        errors = {"decline": Decline, "bad": BadRequest("no"), "raise": KeyError("no")}
        if request in errors:
            raise errors[request]
        return bytes(600) if request == "large" else request

    @task
    def count(self, number):
        yield from range(number)


class Batches:
    def batch(self, requests):
        return requests
