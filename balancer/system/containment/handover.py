"""The *handover*: the values that a worker's parent passes to it in order to clean up after it
later.

The handover has two values: the worker's mark (``marks.py``), and the path prefix of its temporary
directories. Both are passed in one environment variable.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from balancer.system.containment.marks import new_mark
from balancer.system.containment.temp_dirs import is_prefix, new_prefix
from balancer.system.process.worker_protocol import HANDOVER_VARIABLE


class Handover(NamedTuple):
    """The values by which the subprocesses and the temporary directories of one worker are
    recognized."""

    mark: int
    temp_prefix: str
    """The prefix with which the path of each of the worker's temporary directories begins."""

    @property
    def text(self) -> str:
        """The handover as ``read_handover`` reads it. It is ASCII, whatever the path."""
        return f"{self.mark}:{os.fsencode(self.temp_prefix).hex()}"

    @property
    def variables(self) -> dict[str, str]:
        return {HANDOVER_VARIABLE: self.text}


def new_handover(environment: Mapping[str, str]) -> Handover:
    """Return a new mark and a new prefix of temporary directories, for a worker that is about to
    start. ``environment`` has that worker's variables, of which ``TMPDIR`` chooses the folder."""
    return Handover(new_mark(), new_prefix(environment))


def take_handover() -> Handover | None:
    """Return the handover that this process was started with, or None. Remove it from the
    environment, so that subprocesses do not inherit it."""
    return read_handover(os.environ.pop(HANDOVER_VARIABLE, ""))


def read_handover(text: str) -> Handover | None:
    """Parse the text of a handover. Return None if the text is invalid or cut off, as happens when
    it was saved to a full disk."""
    mark, _, encoded = text.partition(":")
    with suppress(ValueError):
        if is_prefix(temp_prefix := os.fsdecode(bytes.fromhex(encoded))):
            return Handover(int(mark), temp_prefix)
    return None
