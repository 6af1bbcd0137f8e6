"""Find the library that runs a native thread of this process. Linux only.

A native thread usually has the name of its process, which tells the user nothing. But while it
waits, its stack has return addresses in its library's code. The result is used only in a message.
"""

import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

STACK_BYTES = 1024
"""How much of a stack is searched. These are the innermost frames, which have begun the wait."""


def library_of(thread_id: int) -> str:
    """Return the package or the shared library that this thread waits in, or "" if that is
    unknown, as for a thread that is computing."""
    with suppress(OSError, ValueError, IndexError):
        # The last two fields are the stack pointer and the program counter (proc_pid_syscall(5)).
        pointer = int(Path(f"/proc/self/task/{thread_id}/syscall").read_text().split()[-2], 16)
        with open("/proc/self/mem", "rb", buffering=0) as memory:
            memory.seek(pointer)
            words = memoryview(memory.read(STACK_BYTES)).cast("P")
        code = [*_code_of_libraries()]
        found = Counter(name for word in words for span, name in code if word in span)
        return found.most_common(1)[0][0]
    return ""


def _code_of_libraries() -> Iterator[tuple[range, str]]:
    """Yield the addresses and the name of each loaded library, except those of every thread."""
    maps = Path("/proc/self/maps").read_text("latin-1")
    for start, end, path in re.findall(r"^(\w+)-(\w+) ..x. .*? (/.*\.so.*)", maps, re.MULTILINE):
        if not re.search(r"/(ld-|lib(c|pthread|stdc\+\+|gcc_s|python3)\b)[^/]*$", path):
            yield range(int(start, 16), int(end, 16)), _name_of(Path(path))


def _name_of(file: Path) -> str:
    """Return the top-level package that has this file, or else the name of the file."""
    roots = {Path(entry).resolve() for entry in sys.path}
    top = next((one for one in (file, *file.parents) if one.parent in roots), file)
    return top.name.partition(".")[0]
