"""The kernel sends a large file that a WSGI application returns with ``wsgi.file_wrapper``."""

import gzip
import http.client
import os
import random
import socket
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.fixtures.secured_cluster import connect_with_tls, write_files
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.servers import cluster
from tests.system.web_apps.remote_app import with_remote_worker

APP = "tests.system.web_apps.file_app:app"
SIZE_BYTES = 30_000_000


@pytest.fixture(scope="module", params=["1", "4"], ids=["plain", "lanes"])
def server(request):
    with cluster(APP, "--concurrency", request.param, *LONG_TIMEOUTS, workers=1) as server:
        yield server


@pytest.fixture(scope="module")
def content():
    return random.Random(1).randbytes(SIZE_BYTES)


@pytest.fixture
def file(tmp_path, content):
    (tmp_path / "file").write_bytes(content)
    return tmp_path / "file"


@contextmanager
def download(server, **query):
    with closing(http.client.HTTPConnection("127.0.0.1", server.port, PATIENCE_S)) as link:
        link.request("GET", f"/?{urlencode(query)}")
        with link.getresponse() as response:
            yield response, link


def read_bytes_of_worker(server):
    return int(server.get("/").text)


def has_open(pid, file):
    return any(os.path.realpath(one) == str(file) for one in Path(f"/proc/{pid}/fd").iterdir())


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize(
    ("skip", "length"),
    [(0, SIZE_BYTES), (0, None), (1234, None), (1234, SIZE_BYTES - 1234), (1, 20_000_000)],
)
def test_the_worker_does_not_read_the_file(server, file, content, skip, length):
    before_bytes = read_bytes_of_worker(server)
    query = {"length": length} if length else {}
    with download(server, file=file, skip=skip, **query) as (response, link):
        assert response.read() == content[skip:][:length]
        link.request("GET", "/")
        assert int(link.getresponse().read()) - before_bytes < SIZE_BYTES / 10
    wait_until(lambda: not has_open(server.pid(), file))


def test_a_client_of_http_1_0_and_one_that_closes_its_sending_half_get_all(server, file, content):
    for version in ("1.0", "1.1"):
        with server.connect() as link:
            link.sendall(f"GET /?file={file} HTTP/{version}\r\nHost: localhost\r\n\r\n".encode())
            with http.client.HTTPResponse(link) as response:
                response.begin()
                start = response.read(100)
                link.shutdown(socket.SHUT_WR)
                assert start + response.read() == content


def test_a_file_object_that_changes_the_bytes_is_read(server, file, content):
    with download(server, file=file, kind="subclass") as (response, _):
        assert response.read() == content.translate(bytes(reversed(range(256))))
    file.write_bytes(gzip.compress(content, 0))
    with download(server, file=file, kind="gzip") as (response, _):
        assert response.read() == content


def test_the_application_may_empty_the_file_when_its_response_is_closed(server, file, content):
    with download(server, file=file, length=SIZE_BYTES, empties=1) as (response, _):
        assert response.read() == content
    wait_until(lambda: not file.stat().st_size)


def test_a_client_that_leaves_frees_the_worker_and_the_file(server, file):
    with download(server, file=file, length=SIZE_BYTES, empties=1) as (response, _):
        response.read(100)
        assert has_open(server.pid(), file)
    wait_until(lambda: not file.stat().st_size and not has_open(server.pid(), file))
    assert server.get("/").status == 200


def test_a_file_that_becomes_shorter_gives_an_incomplete_response(server, file):
    with download(server, file=file) as (response, _):
        response.read(100)
        os.truncate(file, 0)
        with pytest.raises(http.client.IncompleteRead):
            response.read()
    server.cluster.wait_for_log("its file cannot be sent (the file has become shorter while")


def test_a_remote_worker_reads_the_file(tmp_path, file, content):
    with with_remote_worker(tmp_path, APP) as server:
        with download(server, file=file, length=SIZE_BYTES) as (response, _):
            assert response.read() == content
        assert read_bytes_of_worker(server) > SIZE_BYTES


def test_with_tls_the_worker_reads_the_file(tmp_path, file, content):
    paths, port = write_files(tmp_path), free_port()
    options = f"--http=127.0.0.1:{port} --tls-cert={paths['tls_cert']} --tls-key={paths['tls_key']}"
    with LaunchedCluster("--app", APP, "-w", "1", *options.split(), *LONG_TIMEOUTS) as running:
        running.wait_for_log(f"on https://127.0.0.1:{port}/")
        with connect_with_tls(tmp_path, port) as link:
            link.request("GET", f"/?file={file}")
            assert link.getresponse().read() == content
