"""Find the user's script, also under a debugger or a profiler, and check its interpreter and the
names of its functions."""

import os
import re
import sys
from collections.abc import Iterable
from types import FrameType, FunctionType
from typing import Any
lazy import threading
lazy import traceback
lazy from inspect import unwrap

from balancer.system.process.threads.stacks import stacks_of_other_threads


def script_globals() -> dict[str, Any]:
    """Return the global variables of the running script.

    A tool such as cProfile runs the script in a plain dict, and remains the module ``__main__``
    itself. So the script is looked for on the stack of the main thread.
    """
    main = vars(sys.modules["__main__"])
    script = None
    for frame in _frames_of_main_thread():
        if frame.f_globals is main:
            return script or main
        if frame.f_globals.get("__name__") == "__main__" and "__file__" in frame.f_globals:
            script = script or frame.f_globals
    return main


def _frames_of_main_thread() -> Iterable[FrameType]:
    if threading.current_thread() is threading.main_thread():
        return (frame for frame, _ in traceback.walk_stack(sys._getframe(1)))
    return stacks_of_other_threads().get(threading.main_thread().ident or 0, [])


def script_name() -> str:
    """Return the module name by which a worker would import the script, or "" if there is no
    script, as in an interactive interpreter.
    """
    script = script_globals()
    if (name := module_name_of(script)) != "__main__":
        return name
    file: str = script.get("__file__") or ""
    return os.path.splitext(os.path.basename(file))[0]


def module_name_of(variables: dict[str, Any]) -> str:
    """Return the name of the module with these globals. For ``python -m NAME`` it is NAME."""
    name: str = variables.get("__name__", "")
    return getattr(variables.get("__spec__"), "name", name) if name == "__main__" else name


# --- sys.executable, which is not Python in a frozen program or under uWSGI -----------------------

_NAME_OF_PYTHON = r"(?i)(platform-)?(python|pypy)[-\d.]*[dtw]*(\.exe)?"


def is_frozen_program() -> bool:
    """Return True if ``sys.executable`` is a bundle of this program, such as PyInstaller makes.

    A bundled program may point ``sys.executable`` at a real Python, so ``sys.frozen`` alone does
    not answer the question. We judge by the name of the executable. Running it as a test is not
    safe, because a bundle would run the user's whole program again.
    """
    if not getattr(sys, "frozen", False):
        return False
    path = sys.executable or ""
    names = map(os.path.basename, (path, os.path.realpath(path)))
    return not any(re.fullmatch(_NAME_OF_PYTHON, name) for name in names)


def executable_advice(executable: str | bytes | None) -> str:
    """Return a hint that ``sys.executable`` may not be a Python interpreter. Callers append the
    hint to their error message if a new process has ended before it ran any of our code.
    """
    return (
        f" (sys.executable is {os.fsdecode(executable or '')!r}, and must be a Python interpreter: "
        "under uWSGI, set py-sys-executable to the Python of your environment)"
    )


# --- which function a name stands for
# --------------------------------------------------------------


def place_of(function: object) -> str:
    """Return where a function or class is defined: its module, followed by the class for a method.
    Return "" if that is unknown."""
    module = getattr(function, "__module__", None)
    if module == "__main__":
        module = script_name()
    if not module or not isinstance(module, str):
        return ""
    return f"{module}.{getattr(function, '__qualname__', '')}".rpartition(".")[0]


def check_identity(function: Any) -> None:
    """Raise ValueError if a worker that imports the function by its name would get other code. A
    mock or a reloaded module is no reason to refuse, because a worker sees neither."""
    module, path = getattr(function, "__module__", ""), getattr(function, "__qualname__", "")
    found: Any = sys.modules.get(module)
    for name in path.split("."):
        found = getattr(found, name, None)
    if found is not None and _is_other_code(function, found):
        raise ValueError(
            f"{module}.{path} is another object than the one that you have passed: give yours a "
            "name of its own at the top level of a module, and pass that name as a string"
        )


def _is_other_code(function: Any, found: Any) -> bool:
    """Return True if ``found``, which has the function's name, is the function inside it, the class
    method of its base class, or another definition in the same file."""
    bare = getattr(function, "__func__", function)
    if getattr(found, "__func__", None) is bare:
        return bool(found != function)
    if found is bare:
        return False
    if isinstance(bare, FunctionType) and isinstance(found, FunctionType):
        ours, theirs = bare.__code__, found.__code__
        if ours.co_filename == theirs.co_filename and ours != theirs:
            return True
    return unwrap(bare, stop=lambda one: one is found) is found
