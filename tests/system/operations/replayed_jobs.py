"""Functions that fail until there is a file ``repaired``."""

import ctypes
import os
import time
from os import system  # noqa: F401

from balancer import task


def _is_broken():
    return not os.path.exists("repaired")


@task
def parse(data: bytes):
    size = len(data)
    if _is_broken():
        ctypes.string_at(0)
    return f"{size} bytes as {os.environ.get('DIALECT')}"


@task
def divide(number: int, gate: str = "/"):
    while not os.path.exists(gate):
        time.sleep(0.005)
    if number < 0:
        os._exit(1)
    return 12 // number


@task
def count(number: int, gate: str = "/"):
    yield 1
    yield divide(number, gate)


@task(try_timeout=0.2, retries=0)
def hang(number):
    while _is_broken():
        time.sleep(0.005)
    return number
