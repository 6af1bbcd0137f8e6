"""Download long responses in turns from a cluster and from gunicorn or uvicorn.

Each server has one worker. The ratio is the cluster's speed divided by that of the other server:
the median of the rounds, with the lowest and the highest. The row ``file`` writes a temporary file
of the download's size. The extra ``bench`` installs the programs.
"""

import argparse
import http.client
import os
import sys
import tempfile
import time
from contextlib import closing
from importlib.util import find_spec
from statistics import median
from typing import NamedTuple

from tests.support.http import HttpClient
from tests.support.waiting import PATIENCE_S
from tests.support.web.servers import cluster, other_server
from tests.tools.benchmarks.web.downloads import PART_BYTES, parts_of

BUFFER_BYTES = 1024 * 1024
LAST_CHUNK = b"\r\n0\r\n\r\n"


class Row(NamedTuple):
    peer: str
    interface: str
    path: str


ROWS = {
    "rows": Row("gunicorn", "wsgi", "/rows/{rows}"),
    "rows-asgi": Row("uvicorn", "asgi", "/rows/{rows}"),
    "generator": Row("gunicorn", "wsgi", "/parts/{parts}"),
    "file": Row("gunicorn", "wsgi", "/file"),
}


def check_body(server: HttpClient, path: str, body_bytes: int) -> None:
    """Download with a client that decodes the response, and exit unless all of it arrives."""
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=PATIENCE_S)
    with closing(connection):
        connection.request("GET", path)
        response = connection.getresponse()
        found_bytes = sum(map(len, iter(lambda: response.read(BUFFER_BYTES), b"")))
    if (response.status, found_bytes) != (200, body_bytes):
        sys.exit(f"{path}: status {response.status} with {found_bytes} of {body_bytes} bytes")


def time_download(server: HttpClient, path: str, body_bytes: int) -> float:
    """Return the seconds of a download. The client decodes nothing, so many small chunks cost it
    no more than a few large ones."""
    buffer, received_bytes, end = memoryview(bytearray(BUFFER_BYTES)), 0, b""
    with server.connect() as link:
        began_at = time.perf_counter()
        link.sendall(
            f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode()
        )
        while count := link.recv_into(buffer):
            received_bytes += count
            end = (end + buffer[:count][-len(LAST_CHUNK) :])[-len(LAST_CHUNK) :]
        seconds = time.perf_counter() - began_at
    if received_bytes < body_bytes or (path != "/file" and end != LAST_CHUNK):
        sys.exit(f"{path}: the response broke off after {received_bytes} bytes")
    return seconds


def compare(name: str, arguments: argparse.Namespace) -> None:
    """Download from both servers in turns. Print their medians, and the ratios of the rounds."""
    row, parts = ROWS[name], arguments.megabytes * 1_000_000 // PART_BYTES
    app = f"tests.tools.benchmarks.web.downloads:{row.interface}"
    path = row.path.format(rows=arguments.lines, parts=parts)
    with tempfile.NamedTemporaryFile() as file:
        if path == "/file":
            file.writelines(parts_of(f"/parts/{parts}"))
            file.flush()
            os.fsync(file.fileno())  # or the disk would be busy during the rounds
        body_bytes = file.tell() or sum(map(len, parts_of(path)))
        env = os.environ | {"DOWNLOAD_FILE": file.name}
        with cluster(app, workers=1, env=env) as ours, other_server(row.peer, app, env=env) as peer:
            seconds: dict[HttpClient, list[float]] = {ours: [], peer: []}
            for server in seconds:
                check_body(server, path, body_bytes)  # it also warms up
            for number in range(arguments.rounds):
                for server in (peer, ours) if number % 2 else (ours, peer):
                    seconds[server].append(time_download(server, path, body_bytes))
    for label, server in (("cluster", ours), (row.peer, peer)):
        middle_s = median(seconds[server])
        print(f"{name}, {label}: {middle_s:.3f} s, {body_bytes / middle_s / 1e6:,.1f} MB/s")
    ratios = [theirs / own for own, theirs in zip(seconds[ours], seconds[peer], strict=True)]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"{name}: ratio {median(ratios):.2f} ({spread})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.benchmarks.web.speed", description=__doc__
    )
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=[*ROWS])
    parser.add_argument("--rounds", type=int, default=7, help="turns of each server")
    parser.add_argument("--lines", type=int, default=200_000, help="rows of an export")
    parser.add_argument("--megabytes", type=int, default=1000, help="size of a download")
    arguments = parser.parse_args()
    if min(arguments.rounds, arguments.lines, arguments.megabytes) < 1:
        parser.error("--rounds, --lines and --megabytes must be at least 1")
    if not all(map(find_spec, ("gunicorn", "uvicorn"))):
        sys.exit(__doc__)
    for name in arguments.rows:
        compare(name, arguments)


if __name__ == "__main__":
    main()
