"""Find the programs that the comparison runs."""

import os
import shutil
import sys
from importlib.util import find_spec

SYSTEM_FOLDERS = "/usr/sbin:/usr/local/sbin"
"""Debian has the servers there, outside the PATH of most users."""


def command(name: str) -> list[str]:
    """Return the command that runs the program in the foreground, without its last arguments."""
    if name == "gunicorn":
        return [sys.executable, "-m", "gunicorn"]
    path = _find(name)
    assert path is not None, name
    return [path, "-c"] if name == "nginx" else [path, "-f"]


def missing(proxies: tuple[str, ...] = ("haproxy", "nginx")) -> str:
    """Return how to install what is missing, or an empty text."""
    servers = [name for name in proxies if _find(name) is None]
    steps = [f"apt install {' '.join(servers)}"] if servers else []
    if find_spec("gunicorn") is None:
        steps.append(f"{sys.executable} -m pip install -e '.[bench]'")
    return " && ".join(steps)


def _find(name: str) -> str | None:
    return shutil.which(name, path=f"{os.environ.get('PATH', '')}:{SYSTEM_FOLDERS}")
