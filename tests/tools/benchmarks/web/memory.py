"""Measure the memory that large bodies take, here and in gunicorn. It needs Linux.

    python -m tests.tools.benchmarks.web.memory

A figure is the sum, over all processes of a server, of how far each one's resident memory rose.
The kernel's cache of files is not part of it. The exit code is 1 if the cluster takes more than
150 MB above gunicorn.

The workers are local. With workers on other machines, responses travel in messages, and the slow
readers take several hundred MB for a moment.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.handlers.large_bodies import Summary, blocks
from tests.support.http import HttpClient
from tests.support.web.large_transfers import (
    APP,
    MB,
    Growth,
    read_summary,
    slow_readers,
    upload,
    upload_and_kill,
)
from tests.support.web.servers import cluster, other_server

ALLOWANCE_MB = 150
READERS, RESPONSE_BYTES = 100, 15 * MB


def _read_late(server: HttpClient) -> None:
    expected = bytes(Summary(blocks(RESPONSE_BYTES)))
    with slow_readers(server, f"/whole/{RESPONSE_BYTES}", READERS) as readers:
        time.sleep(10)
        with ThreadPoolExecutor(READERS) as pool:
            assert set(pool.map(read_summary, readers)) == {expected}


def _measure(name: str, workers: int, load: Callable[[HttpClient], None]) -> tuple[float, float]:
    """Return the growth at the peak and after the load."""
    is_ours = name == "cluster"
    with cluster(APP, workers=workers) if is_ours else other_server(name, APP, workers) as server:
        pid = server.cluster.launcher.pid if is_ours else server.pid
        time.sleep(2)  # gunicorn does not tell when its workers are ready
        growth = Growth(pid)
        load(server)
        return growth.peak_mb(), growth.now_mb()


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    readers = f"{READERS} slow readers of {RESPONSE_BYTES // MB} MB"
    rows = [
        ("an upload of 1 GB", 1, lambda server: upload(server, 1000 * MB)),
        (readers, 1, _read_late),
        (readers, 4, _read_late),
    ]
    print("| load | workers | cluster, peak | afterwards | gunicorn, peak |\n|---|---|---|---|---|")
    excess_mb = 0.0
    for title, workers, load in rows:
        peak_mb, after_mb = _measure("cluster", workers, load)
        theirs_mb, _ = _measure("gunicorn", workers, load)
        figures = " | ".join(f"{round(one)} MB" for one in (peak_mb, after_mb, theirs_mb))
        print(f"| {title} | {workers} | {figures} |")
        excess_mb = max(excess_mb, peak_mb - theirs_mb)
    with cluster(APP) as server, tempfile.TemporaryDirectory() as folder:
        upload_and_kill(server, 200 * MB, Path(folder))
    print("A worker was killed during a PUT of 200 MB, and the next one got the same bytes.")
    return int(excess_mb > ALLOWANCE_MB)


if __name__ == "__main__":
    sys.exit(main())
