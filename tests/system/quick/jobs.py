"""A handler whose first run of a request lasts until its process is killed."""

import os
import signal
from pathlib import Path


def work(path):
    """Write the pid into the file and wait. If the file exists, return the pid at once."""
    if not os.path.exists(path):
        Path(f"{path}.new").write_text(str(os.getpid()))
        os.rename(f"{path}.new", path)
        signal.pause()
    return os.getpid()
