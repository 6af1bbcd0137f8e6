"""Read the lines of the standard input, and do other work while the next line is missing."""

import io
import os
import select
import sys
from collections.abc import Callable, Iterator
from typing import Any

from balancer.system.text.text_files import read_lines


def input_lines(while_idle: Callable[[], bool]) -> Iterator[tuple[int, str]]:
    """Yield each line that is not blank, with its number. Pass both to ``check_line``.

    While no input is there, call ``while_idle`` again and again. It does a short piece of work and
    returns True, or returns False if it has none, and then the reading blocks.

    Raises ValueError if the rest of the input cannot be read as lines.
    """
    lines = read_lines(io.BufferedReader(_StandardInput(while_idle)), sys.stdin.encoding)
    for number, line in enumerate(lines, 1):
        if line.strip():
            yield number, line


class _StandardInput(io.RawIOBase):
    """The bytes of the standard input. Calls ``while_idle`` before a read that would block."""

    def __init__(self, while_idle: Callable[[], bool]) -> None:
        self._while_idle = while_idle

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not select.select([sys.stdin], [], [], 0)[0] and self._while_idle():
            pass
        return os.readv(sys.stdin.fileno(), [buffer])
