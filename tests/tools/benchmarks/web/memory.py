"""Measure the memory that large bodies take, here and in gunicorn. It needs Linux.

    python -m tests.tools.benchmarks.web.memory

A figure is the sum, over all processes of a server, of how far each one's resident memory rose.
The kernel's cache of files is not part of it. The exit code is 1 if the cluster takes more than
150 MB above gunicorn.

The workers are local. With workers on other machines, responses travel in messages, and the slow
readers take several hundred MB for a moment.
"""

import argparse
import http.client
import os
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.handlers.large_bodies import Summary, blocks
from tests.support.http import HttpClient
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.servers import cluster, other_server

APP = "tests.support.handlers.large_bodies:wsgi"
MB = 1_000_000
ALLOWANCE_MB = 150
READERS, RESPONSE_BYTES = 100, 15 * MB


class Growth:
    """How far the memory of a process and its descendants has risen since this object was made."""

    def __init__(self, pid: int) -> None:
        self._pids = {pid, *process_tree(pid)}
        for one in self._pids:
            Path(f"/proc/{one}/clear_refs").write_text("5")  # resets the peak
        self._before_mb = self._sum_mb("VmRSS")

    def peak_mb(self) -> float:
        return self._sum_mb("VmHWM") - self._before_mb

    def now_mb(self) -> float:
        return self._sum_mb("VmRSS") - self._before_mb

    def _sum_mb(self, field: str) -> float:
        texts = (Path(f"/proc/{pid}/status").read_text() for pid in self._pids)
        return sum(int(text.partition(f"{field}:")[2].split()[0]) for text in texts) * 1024 / MB


def upload(server: HttpClient, size_bytes: int, path: str = "/") -> None:
    """Send a PUT, and check that the application got its bytes."""
    headers = {"Content-Length": str(size_bytes)}
    answer = server.request("PUT", path, headers, blocks(size_bytes))
    assert answer.body == bytes(Summary(blocks(size_bytes))), answer


def upload_and_kill(server: HttpClient, size_bytes: int, folder: Path) -> None:
    """Kill the worker that has read a part of an upload. The next one must get all of it."""
    file = folder / "pid"
    with ThreadPoolExecutor(1) as pool:
        uploaded = pool.submit(upload, server, size_bytes, f"/held?{file}")
        os.kill(int(wait_until(lambda: file.exists() and file.read_text())), signal.SIGKILL)
        uploaded.result()


@contextmanager
def slow_readers(server: HttpClient, path: str, count: int) -> Iterator[list[socket.socket]]:
    """Yield connections that have sent a GET and read nothing yet."""
    with ExitStack() as stack:
        readers = [stack.enter_context(socket.socket()) for _ in range(count)]
        for reader in readers:
            reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 * 1024)
            reader.settimeout(PATIENCE_S)
            reader.connect(("127.0.0.1", server.port))
            reader.sendall(f"GET {path} HTTP/1.1\r\nHost: {server.host}\r\n\r\n".encode())
        yield readers


def read_summary(reader: socket.socket) -> bytes:
    """Read a response. Then close the connection, because gunicorn's worker waits for that."""
    with reader, http.client.HTTPResponse(reader) as response:
        response.begin()
        return bytes(Summary(iter(lambda: response.read(MB), b"")))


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
