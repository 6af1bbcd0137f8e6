"""A real cluster with its HTTP gateway for a test, and plain HTTP to ask it."""

import contextlib
import http.client
import json
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.cluster import Cluster
from tests.support.ports import free_port

API = "tests.http_gateway.handlers:Api"
SMALL_BUFFER_BYTES = 4096


@dataclass(frozen=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Gateway:
    """The HTTP side of a running cluster."""

    def __init__(self, cluster: Cluster, port: int) -> None:
        self.cluster = cluster
        self.port = port
        self.host = f"127.0.0.1:{port}"

    def request(
        self, method: str, path: str, headers: Mapping[str, str] | None = None, body: bytes = b""
    ) -> Answer:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            connection.request(method, path, body or None, dict(headers or {}))
            response = connection.getresponse()
            head = {name.lower(): value for name, value in response.getheaders()}
            return Answer(response.status, head, response.read())
        finally:
            connection.close()

    def get(self, path: str, **headers: str) -> Answer:
        """Headers are named with underscores."""
        return self.request("GET", path, _named(headers))

    def post(self, path: str, value: Any, **headers: str) -> Answer:
        """Send the value as JSON, or bytes as they are."""
        body = value if isinstance(value, bytes) else json.dumps(value).encode()
        return self.request("POST", path, _named(headers), body)

    @contextmanager
    def stream(
        self, path: str, value: Any, accept: str = "application/x-ndjson"
    ) -> Iterator[http.client.HTTPResponse]:
        """Yield the response while it arrives. The connection is closed at the end of the block,
        and takes little more than what is read."""
        with self.connect() as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER_BYTES)
            body = json.dumps(value)
            head = f"POST {path} HTTP/1.1\r\nHost: {self.host}\r\nAccept: {accept}\r\n"
            connection.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
            with http.client.HTTPResponse(connection) as response:
                response.begin()
                yield response

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), timeout=10)

    def pid(self) -> int:
        """The process of the gateway, or 0."""
        launcher = self.cluster.launcher.pid
        for pid in Path(f"/proc/{launcher}/task/{launcher}/children").read_text().split():
            with contextlib.suppress(FileNotFoundError):  # it has ended since
                if b"balancer.http_gateway" in Path(f"/proc/{pid}/cmdline").read_bytes():
                    return int(pid)
        return 0


def _named(headers: Mapping[str, str]) -> dict[str, str]:
    return {name.replace("_", "-"): value for name, value in headers.items()}


@contextmanager
def gateway(*arguments: str, workers: int = 2, **options: Any) -> Iterator[Gateway]:
    """Start a cluster that listens for HTTP, and wait until all its workers are ready. In the end,
    the gateway must not have printed anything, such as a traceback."""
    port = free_port()
    with Cluster(*arguments, "--http", f"127.0.0.1:{port}", **options) as cluster:
        cluster.wait_for_workers(workers)
        cluster.wait_for_log(f"on http://127.0.0.1:{port}/")
        yield Gateway(cluster, port)
    assert "http        |" not in cluster.log()
