"""Check and explain ``sys.executable``, which is not Python in a frozen program or under uWSGI."""

import os
import re
import sys

_NAME_OF_PYTHON = r"(?i)(platform-)?(python|pypy)[-\d.]*[dtw]*(\.exe)?"


def is_frozen_program() -> bool:
    """Return True if ``sys.executable`` is a bundle of this program, such as PyInstaller makes.

    A bundle may point ``sys.executable`` at a real Python. The file's name decides, because a trial
    run of a bundle would repeat whatever the program does.
    """
    if not getattr(sys, "frozen", False):
        return False
    path = sys.executable or ""
    names = map(os.path.basename, (path, os.path.realpath(path)))
    return not any(re.fullmatch(_NAME_OF_PYTHON, name) for name in names)


def executable_advice(executable: str | bytes | None) -> str:
    """Return what to add to the error if a new process has ended before it ran any of our code."""
    return (
        f" (sys.executable is {os.fsdecode(executable or '')!r}, and must be a Python: under "
        "uWSGI, set py-sys-executable to the Python of your environment)"
    )
