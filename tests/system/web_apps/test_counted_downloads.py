"""A response that was delivered whole is logged and counted with its status, however soon its
client closes. One that its client abandons is counted as that."""

import http.client
import socket
import struct
from contextlib import closing, contextmanager

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.fixtures.secured_cluster import connect_with_tls, write_files
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

APPS = "tests.system.web_apps.download_apps"
SIZE_BYTES, HUGE_BYTES = 3_000_000, 50_000_000


class Site:
    def __init__(self, cluster, connect, file, app):
        self.cluster, self._connect, self._file = cluster, connect, file
        self.repeats = 10 if app == "wsgi" else 2
        """The client's close races with the end of ``wsgi``, but is always ahead of ``asgi``."""

    @contextmanager
    def download(self, method, status, size_bytes, *, resets=False):
        with self._connect() as link:
            link.request(method, f"/?file={self._file}&status={status}&length={size_bytes}")
            if resets:
                link.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            with link.getresponse() as response:
                yield response

    def counts(self, status):
        """Return the log's lines for this status and for clients that left, and their metric."""
        log, totals = self.cluster.log(), wait_until(lambda: self.cluster.look()["totals"])
        return log.count(f"answered {status}"), log.count("dropped after"), totals["clients_gone"]

    def changes(self, status, before, requests):
        """Wait until so many more requests are logged, and return how the counts have changed."""
        wait_until(lambda: sum(self.counts(status)[:2]) >= sum(before[:2]) + requests)
        return [now - then for now, then in zip(self.counts(status), before, strict=True)]


@pytest.fixture(
    scope="module", params=["wsgi 1 http", "wsgi 4 http", "asgi 1 http", "asgi 4 https"]
)
def site(request, tmp_path_factory):
    app, lanes, scheme = request.param.split()
    folder, port = tmp_path_factory.mktemp("site"), free_port()
    with (folder / "file").open("wb") as file:
        file.truncate(HUGE_BYTES)
    options = f"--app {APPS}:{app} -w 1 --concurrency {lanes} --http 127.0.0.1:{port}"
    if scheme == "https":
        paths = write_files(folder)
        options += f" --tls-cert={paths['tls_cert']} --tls-key={paths['tls_key']}"

    def connect():
        if scheme == "https":
            return connect_with_tls(folder, port)
        return closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE_S))

    with LaunchedCluster(*options.split(), "--access-log", *LONG_TIMEOUTS) as cluster:
        cluster.wait_for_log(f"on {scheme}://127.0.0.1:{port}/")
        yield Site(cluster, connect, folder / "file", app)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize(
    ("method", "status", "size_bytes"),
    [("GET", 200, SIZE_BYTES), ("GET", 206, SIZE_BYTES), ("GET", 404, 100), ("HEAD", 200, 100)],
)
def test_a_whole_response_counts_with_its_status(site, method, status, size_bytes):
    before, requests = site.counts(status), site.repeats
    for number in range(requests):
        with site.download(method, status, size_bytes, resets=number % 2) as response:
            assert len(response.read()) == (size_bytes if method == "GET" else 0)
    assert site.changes(status, before, requests) == [requests, 0, 0]


def test_an_abandoned_download_counts_as_that(site):
    before = site.counts(200)
    with site.download("GET", 200, HUGE_BYTES) as response:
        response.read(SIZE_BYTES)
    assert site.changes(200, before, 1) == [0, 1, 1]
