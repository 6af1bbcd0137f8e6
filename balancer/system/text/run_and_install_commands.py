"""Find out how the user starts this program, so that messages show commands that work."""

import os
import shlex
import sys
lazy from importlib.util import find_spec

_SCRIPT = "failover-cluster"
_MAIN_MODULE = "balancer.__main__"
_ROOT = os.path.abspath(os.path.join(__file__, "..", "..", "..", ".."))
_CHECKOUT_SCRIPT = os.path.join(_ROOT, "run_cluster.py")
_BOUNDS = {
    "argcomplete": ">=3.9.3",
    "cloudpickle": ">=3.1.2,<3.2",
    "distributed": ">=2027.1",
    "httptools": ">=0.9",
    "msgpack": ">=1.2.4",
    "msgspec": ">=0.23",
    "opentelemetry-api": ">=1.46.2",
    "prometheus-client": ">=0.27",
    "prompt-toolkit": ">=3.0.53",
    "pydantic": ">=2.14.4,<3",
    "pyzmq": ">=27.3,<28",
    "rich": ">=15.0",
    "starlette": ">=1.11.2",
    "threadpoolctl": ">=3.8",
    "tqdm": ">=4.70.2",
    "uvicorn": ">=0.59.1",
    "watchfiles": ">=1.3",
}
"""The versions that pyproject.toml allows for each package that a message may ask for. They are
repeated here, because a wheel lacks that file, and a bare checkout has no metadata."""


def _python_as_typed() -> str:
    # On macOS, a framework build replaces the typed name by the interpreter inside Python.app,
    # which is outside the virtual environment (Mac/Tools/pythonw.c in CPython).
    typed = sys.orig_argv[0] if sys.orig_argv else ""
    return typed if typed and ".app/Contents/MacOS/" not in typed else sys.executable


PYTHON = shlex.quote(_python_as_typed())
"""The command that started this Python interpreter, quoted for a shell."""


def command_name(program: str, module: str | None) -> str:
    """Return the program's name for usage and error messages. ``program`` is ``sys.argv[0]``, and
    ``module`` the name of the module that ``python -m`` runs."""
    if module == _MAIN_MODULE:
        return "python -m balancer"
    name = os.path.basename(program)
    # pipx can add a suffix to the name of the command.
    return name if name.startswith(_SCRIPT) else "run_cluster.py"


def _to_type(program: str, module: str | None) -> str:
    """Return the shell command that starts this program, for hints in messages.

    If this process was started by such a command, return the command as the user typed it. In other
    processes, such as a worker or a client, return a command that works in this installation.
    """
    if module == _MAIN_MODULE:
        return f"{PYTHON} -m balancer"
    if os.path.basename(program) == "run_cluster.py":
        return f"{PYTHON} {shlex.quote(program)}"
    if os.path.basename(program).startswith(_SCRIPT):
        return _shortest(program)
    if os.path.exists(script := os.path.join(os.path.dirname(sys.executable), _SCRIPT)):
        return _shortest(script)
    start = [_CHECKOUT_SCRIPT] if os.path.exists(_CHECKOUT_SCRIPT) else ["-m", "balancer"]
    return shlex.join([sys.executable, *start])


def _shortest(path: str) -> str:
    """Return the program's bare name if a shell finds it by that name, else its path."""
    name = os.path.basename(path)
    places = (os.path.join(folder, name) for folder in os.get_exec_path())
    found = next(filter(os.path.isfile, places), None)
    return shlex.quote(
        name if found and os.path.realpath(found) == os.path.realpath(path) else path
    )


def replay_command(request: str, cluster: str, runtime_dir: str | None) -> str:
    """Return the shell command that runs a failed request again."""
    words = ["replay", request.partition("@")[0]]
    words += [] if cluster == "default" else ["--name", cluster]
    words += ["--runtime-dir", runtime_dir] if runtime_dir else []
    return f"{TO_TYPE} {shlex.join(words)}"


def manual_page(name: str) -> str:
    """Return the absolute path of a page of the manual, which every installation includes."""
    return os.path.join(_ROOT, "balancer", "docs", name)


def _with_bounds(word: str) -> str:
    """If the word is the name of a package in _BOUNDS, or of its module, return the package with
    its allowed versions, such as ``msgpack>=1.1``. Return any other word unchanged."""
    name = word.replace("_", "-")
    return name + _BOUNDS[name] if name in _BOUNDS else word


def how_to_install(packages: str) -> str:
    """Return a shell command that installs the packages for this Python, with pip or with uv."""
    python = shlex.quote(sys.executable)
    packages = shlex.join(map(_with_bounds, packages.split()))
    if find_spec("pip") is not None:
        return f"{python} -m pip install {packages}"
    if any(os.path.isfile(os.path.join(folder, "uv")) for folder in os.get_exec_path()):
        return f"uv pip install --python {python} {packages}"
    return f"{python} -m ensurepip && {python} -m pip install {packages}"


def how_to_get_dependencies(arguments: str) -> str:
    """Return the shell commands to suggest if pyzmq or msgpack is missing. In a git checkout, the
    commands create a virtual environment, and then run its Python with ``arguments``."""
    if not os.path.exists(_CHECKOUT_SCRIPT):
        return how_to_install("pyzmq msgpack")
    install = f".venv/bin/pip install -e {shlex.quote(os.path.relpath(_ROOT))}"
    return f"python3 -m venv .venv && {install} and then .venv/bin/python {arguments}"


_SPEC = getattr(sys.modules["__main__"], "__spec__", None)
PROGRAM = command_name(sys.argv[0], _SPEC and _SPEC.name)
"""The name of this program in usage and error messages."""
TO_TYPE = _to_type(sys.argv[0], _SPEC and _SPEC.name)
"""The shell command that starts this program, for hints that the user can copy."""
