"""Handlers for the tests of ``Cluster.close``."""

import time
from pathlib import Path


def large(folder):
    """Return 5 MB as soon as the folder has a file named "go"."""
    Path(folder, "begun").touch()
    while not Path(folder, "go").exists():
        time.sleep(0.01)
    return bytes(5_000_000)
