"""Handlers for workers with lanes. A request waits at a gate: a file that the test creates."""

import asyncio
import os
import re
import threading
import time
from pathlib import Path

from balancer import current, replace_worker, task


def note(request, what):
    """Record in the request's folder that this has happened in this process."""
    with open(Path(request["folder"], what), "a") as file:
        file.write(f"{request.get('n')} {os.getpid()}\n")


def is_open(request):
    return Path(request["folder"], request.get("gate", "gate")).exists()


def report(request):
    thread = threading.current_thread()
    about = {"id": current().id, "attempt": current().attempt, "pid": os.getpid()}
    return {**about, "n": request.get("n"), "is_main": thread is threading.main_thread()}


def note_after_main_thread(request):
    threading.main_thread().join()
    time.sleep(0.2)
    note(request, "ended")


def misbehave(request):
    match request.get("do"):
        case "crash":
            os._exit(1)
        case "block":
            time.sleep(3600)
        case "block_until_gate":
            while not is_open(request):
                time.sleep(0.02)  # the line that blocks
        case "hold_gil":
            re.fullmatch("(a+)+b", "a" * 64)
        case "replace":
            replace_worker("it is spoilt")
        case "start_thread":
            threading.Thread(target=note_after_main_thread, args=[request]).start()
        case "raise":
            raise ValueError("no")


class Jobs:
    @task
    async def wait(self, request):
        note(request, "begun")
        misbehave(request)
        try:
            while not is_open(request):
                await asyncio.sleep(0.02)  # the line that waits
        except asyncio.CancelledError:
            note(request, "cancelled")
            raise
        return report(request)

    @task
    def wait_in_thread(self, request):
        note(request, "begun")
        misbehave(request)
        while not is_open(request):
            time.sleep(0.02)
        return report(request)

    @task
    async def wait_by_to_thread(self, request):
        return await asyncio.to_thread(self.wait_in_thread, request)

    @task
    async def wait_by_anyio(self, request):
        import anyio.to_thread  # most tests need not wait for this import

        return await anyio.to_thread.run_sync(self.wait_in_thread, request)

    @task
    async def nap(self, request):
        misbehave(request)
        await asyncio.sleep(request.get("s", 0.02))
        return report(request)

    @task(try_timeout=0.3, retries=0)
    async def limited(self, request):
        await asyncio.sleep(3600)
        return "late"

    @task
    async def count(self, request):
        try:
            for number in range(request["to"]):
                await asyncio.sleep(0)
                yield [number, current().id]
        finally:
            note(request, "closed")

    @task
    def count_in_thread(self, request):
        try:
            for number in range(request["to"]):
                yield [number, current().id]
        finally:
            note(request, "closed")


class Batches:
    def batch(self, requests):
        return requests
