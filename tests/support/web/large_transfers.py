"""Upload and download large bodies, and watch the memory of the server meanwhile."""

import http.client
import os
import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.handlers.large_bodies import Summary, blocks
from tests.support.http import HttpClient
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S, wait_until

APP = "tests.support.handlers.large_bodies:wsgi"
MB = 1_000_000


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
