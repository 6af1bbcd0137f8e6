"""The files of the repository."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.processes import PROJECT


def files_of_a_clone() -> list[Path]:
    """Return the relative paths that a clone would have. A file counts once Git tracks it."""
    if not (PROJECT / ".git").exists():
        pytest.skip("not a git checkout", allow_module_level=True)
    command = ["git", "ls-files", "-z", "--cached"]
    names = subprocess.run(command, cwd=PROJECT, capture_output=True, check=True, text=True).stdout
    return [Path(name) for name in names.split("\0") if (PROJECT / name).is_file()]


def copy_of_a_clone(directory: Path) -> None:
    """Fill the directory with the files that a clone has."""
    for path in files_of_a_clone():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(PROJECT / path, directory / path)
