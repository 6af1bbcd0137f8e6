"""The commands of a real Dask cluster whose ports are open only at the given address."""

import sys
from contextlib import suppress
from pathlib import Path

_DASK = [sys.executable, "-P", "-m", "dask"]


def scheduler_command(host, port):
    return [*_DASK, "scheduler", "--port", str(port), *_listening(host)]


def worker_command(host, scheduler, folder, nanny="--no-nanny"):
    options = [nanny, "--nthreads", "1", "--local-directory", str(folder)]
    return [*_DASK, "worker", scheduler, *options, *_listening(host)]


def runs_handler(pid):
    """Return True for a worker process, and False for its supervisor and for Dask."""
    with suppress(OSError):
        return b"--private-dir=" in Path(f"/proc/{pid}/cmdline").read_bytes()
    return False


def _listening(host):
    return ["--host", host, "--no-dashboard", "--dashboard-address", "127.0.0.1:0"]
