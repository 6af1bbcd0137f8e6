"""A real cluster with its HTTP gateway for a test, and plain HTTP to ask it."""

import contextlib
import http.client
import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.support.cluster import LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import wait_until

API = "tests.support.handlers.http_handlers:Api"
SMALL_BUFFER_BYTES = 128 * 1024
"""With less than a segment on loopback, 64 KiB, TCP would pause again and again."""


class Gateway(HttpClient):
    """The HTTP side of a running cluster."""

    def __init__(self, cluster: LaunchedCluster, port: int) -> None:
        super().__init__(port)
        self.cluster = cluster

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

    def pid(self) -> int:
        """The process of the gateway, or 0."""
        return pid_of(self.cluster, "balancer.web.gateway")

    def totals(self) -> dict[str, Any]:
        """The figures of the balancer. A status lacks them if the balancer answers late."""
        return wait_until(lambda: self.cluster.look()["totals"], what="the balancer's figures")


def pid_of(cluster: LaunchedCluster, module: str) -> int:
    """The child of the launcher that runs this module, or 0."""
    import psutil  # only here, so that a file with a test of HTTP can be imported without it

    for child in psutil.Process(cluster.launcher.pid).children():
        with contextlib.suppress(psutil.NoSuchProcess):  # it has ended since
            if module in " ".join(child.cmdline()):
                return child.pid
    return 0


@contextmanager
def gateway(*arguments: str, workers: int = 2, **options: Any) -> Iterator[Gateway]:
    """Start a cluster that listens for HTTP, and wait until all its workers are ready. In the end,
    the gateway must not have printed anything, such as a traceback."""
    port = free_port()
    with LaunchedCluster(*arguments, "--http", f"127.0.0.1:{port}", **options) as cluster:
        cluster.wait_for_workers(workers)
        cluster.wait_for_log(f"on http://127.0.0.1:{port}/")
        yield Gateway(cluster, port)
    assert "http        |" not in cluster.log(), cluster.log()
