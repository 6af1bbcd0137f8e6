"""Read the lines of the standard input, and do other work while the next line is missing."""

import os
import select
import sys
from collections.abc import Callable, Iterator

from balancer.system.text.text_files import read_lines

_READ_BYTES = 64 * 1024


def input_lines(while_idle: Callable[[], bool]) -> Iterator[tuple[int, str]]:
    """Yield each line that is not blank, with its number. Pass both to ``check_line``.

    While no input is there, call ``while_idle`` again and again. It does a short piece of work and
    returns True, or returns False if it has none, and then the reading blocks.

    Raises ValueError if the rest of the input cannot be read as lines.
    """
    chunks = _chunks(sys.stdin.fileno(), while_idle)
    for number, line in enumerate(read_lines(chunks, sys.stdin.encoding), 1):
        if line.strip():
            yield number, line


def _chunks(descriptor: int, while_idle: Callable[[], bool]) -> Iterator[bytes]:
    while True:
        while not select.select([descriptor], [], [], 0)[0] and while_idle():
            pass
        if not (chunk := os.read(descriptor, _READ_BYTES)):
            return
        yield chunk
