"""Versions of one function, and a local worker that loads until a file exists."""

import os
from pathlib import Path

from balancer import task
from tests.support.waiting import wait_until

if "LOADS_UNTIL" in os.environ:
    wait_until(Path(os.environ["LOADS_UNTIL"]).exists)


@task(media_type="text/csv")
def store(name: str, public: bool, copies: int = 1):
    """Store a name."""
    return repr([name, public, copies])


def canary(name: int, public: str, copies: float = 2, language="en"):
    return repr([name, public, copies])


def half(number):
    return number / 2
