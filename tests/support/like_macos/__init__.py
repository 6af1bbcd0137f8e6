"""``pytest --like-macos``: imitate macOS on Linux, in each Python process of the run.

The rules come from the source of its kernel, XNU 11417, and each module names the places. Native
libraries such as libzmq still see Linux.

Each Python of such a run imports this package at its start, under another name. So it imports
little, and its modules do not import each other.
"""

import sys

MARK = "_like_macos"
"""The package's name in such a run, and the attribute of ``sys`` that ``imitate`` sets."""
OPEN_FILES = 256


def is_like_macos() -> bool:
    return hasattr(sys, MARK)


def run_like_macos(arguments: list[str]) -> int:
    """Run Python with the arguments under the imitation. Return its exit code.

    It runs in a temporary virtual environment that has the packages of this one. A .pth file there
    also reaches the processes that get a PYTHONPATH or a sitecustomize.py of their own.
    """
    import resource
    import site
    import subprocess
    import tempfile
    import venv
    from pathlib import Path

    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard_limit))
    packages = site.getsitepackages()
    with tempfile.TemporaryDirectory(prefix="like-macos-") as folder:
        venv.create(folder, symlinks=True)
        [own_packages] = Path(folder).glob("lib/*/site-packages")
        (own_packages / MARK).symlink_to(Path(__file__).parent)
        lines = [f"import {MARK}; {MARK}.imitate({packages!r})"]
        lines += [f"import site; site.addsitedir({one!r})" for one in packages]
        (own_packages / "like_macos.pth").write_text("\n".join(lines))
        return subprocess.call([f"{folder}/bin/python", *arguments])


def imitate(package_folders: list[str]) -> None:
    """Imitate macOS in this process, which must not have imported ``socket`` or ``selectors``."""
    if is_like_macos():
        return  # In a virtual environment, Python reads each .pth file twice.
    setattr(sys, MARK, True)
    assert not {"socket", "selectors"} & set(sys.modules)
    parts = __import__(__name__, fromlist=["kqueue", "linux_names", "processes", "sockets"])
    for part in (parts.kqueue, parts.processes, parts.sockets):
        part.imitate()
    parts.linux_names.hide(package_folders)
