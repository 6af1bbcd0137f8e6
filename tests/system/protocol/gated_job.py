"""A handler that tells when it has begun, and ends when the test lets it."""

import time
from pathlib import Path


def work(job):
    Path(job["folder"], f"begun-{job['name']}").touch()
    while not Path(job["folder"], f"gate-{job['name']}").exists():
        time.sleep(0.01)
    return job["name"]
