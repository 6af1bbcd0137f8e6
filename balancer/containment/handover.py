"""What a supervisor tells a new worker, so that it can clean up after it.

It is an environment variable and no flag, so that a worker of another release still starts.
"""

import os
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from balancer.containment.marks import new_mark
from balancer.containment.temp_dirs import is_prefix, new_prefix

HANDOVER_VARIABLE = "FAILOVER_CLUSTER_CONTAINMENT"
UNWIND_SIGNAL = signal.SIGRTMAX - 2 if sys.platform == "linux" else signal.SIGXCPU
"""Tells a worker to write its stack, raise an exception in its handler, and end."""


class Handover(NamedTuple):
    """How to recognize the programs and the temporary directories of one worker process."""

    mark: int
    temp_prefix: str
    """How the path of each of its temporary directories begins."""

    @property
    def text(self) -> str:
        """The handover as ``read_handover`` reads it. It is ASCII, whatever the path."""
        return f"{self.mark}:{os.fsencode(self.temp_prefix).hex()}"

    @property
    def variables(self) -> dict[str, str]:
        return {HANDOVER_VARIABLE: self.text}


def new_handover(environment: Mapping[str, str]) -> Handover:
    """Return the handover for a worker that starts with this environment."""
    return Handover(new_mark(), new_prefix(environment))


def take_handover() -> Handover | None:
    """Return what this process was told, if anything. The programs that it starts are not told."""
    return read_handover(os.environ.pop(HANDOVER_VARIABLE, ""))


def read_handover(text: str) -> Handover | None:
    """Return the handover with this text. Return None if it is cut off, as by a full disk."""
    mark, _, encoded = text.partition(":")
    with suppress(ValueError):
        if is_prefix(temp_prefix := os.fsdecode(bytes.fromhex(encoded))):
            return Handover(int(mark), temp_prefix)
    return None
