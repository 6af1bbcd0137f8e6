"""The files of the repository."""

import subprocess
from pathlib import Path

import pytest

from tests.support.processes import PROJECT


def files_of_a_clone() -> list[Path]:
    """Return the relative paths that a clone of the working tree would have."""
    if not (PROJECT / ".git").exists():
        pytest.skip("not a git checkout")
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(command, cwd=PROJECT, capture_output=True, check=True, text=True).stdout
    return [Path(name) for name in names.split("\0") if (PROJECT / name).is_file()]
