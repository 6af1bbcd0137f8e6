"""Run a Python program that may start a cluster."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

from tests.support.processes import running


@contextmanager
def program(*arguments):
    """Run Python with the arguments for the length of the block, then kill its process group."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with running([sys.executable, *arguments], start_new_session=True, **pipes) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
