"""Large bodies of an application wait in temporary files, and take little memory."""

import http.client
import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options, load
from balancer.protocol.control.runtime_directory import path_of
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.clusters.steps import remove_directory
from tests.support.handlers.large_bodies import Summary, blocks, content
from tests.support.ports import free_address
from tests.support.processes import PROJECT, process_tree
from tests.support.waiting import wait_until
from tests.support.web.gateway import gateway
from tests.support.web.large_transfers import (
    APP,
    MB,
    Growth,
    read_summary,
    slow_readers,
    upload,
    upload_and_kill,
)
from tests.support.web.servers import cluster

KIB, MIB = 1 << 10, 1 << 20


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    return tmp_path_factory.mktemp("disk")


@pytest.fixture(scope="module", params=["wsgi", "asgi"])
def running(request, disk):
    app = APP.replace("wsgi", request.param)
    with cluster(app, *LONG_TIMEOUTS, env={"TMPDIR": str(disk)}) as running:
        yield running


@pytest.fixture
def server(running, disk):
    """No test may leave a file behind, with or without a name."""
    running.cluster.wait_for_workers(2)
    yield running
    wait_until(lambda: not open_files(running, disk), what="all files are closed")
    assert not [*disk.iterdir()]


def open_files(server, disk):
    found = set()
    for pid in process_tree(server.cluster.launcher.pid):
        with suppress(OSError):
            found |= {os.readlink(one) for one in Path(f"/proc/{pid}/fd").iterdir()}
    return {path for path in found if path.startswith(f"{disk}/")}


def begin_put(server, size_bytes, path="/"):
    connection = server.connect()
    head = f"PUT {path} HTTP/1.1\r\nHost: {server.host}\r\nContent-Length: {size_bytes}\r\n\r\n"
    connection.sendall(head.encode())
    return connection


def status_of_announced(server, size_bytes):
    """Return 100 if a body of this size is welcome, else the status of its refusal."""
    with server.connect() as connection:
        head = f"PUT / HTTP/1.1\r\nContent-Length: {size_bytes}\r\nExpect: 100-continue\r\n\r\n"
        connection.sendall(head.encode())
        return int(connection.makefile("rb").readline().split()[1])


def summary_of(size_bytes):
    return bytes(Summary(blocks(size_bytes)))


# --- uploads --------------------------------------------------------------------------------------


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("size", [1, 64 * KIB, 64 * KIB + 1, MIB, 16 * MIB + 1])
def test_a_body_arrives_exactly_with_a_length_and_in_chunks(server, size):
    upload(server, size)
    assert server.request("POST", "/", body=blocks(size)).body == summary_of(size)


@pytest.mark.gate_takes_every(2)
def test_an_upload_takes_little_memory(server):
    growth = Growth(server.cluster.launcher.pid)
    upload(server, 150 * MB)
    assert growth.peak_mb() < 30


@pytest.mark.gate_takes_every(2, first=1)
def test_the_next_worker_gets_the_same_bytes(server, tmp_path):
    upload_and_kill(server, 20 * MB, tmp_path)


@pytest.mark.gate_takes_every(2)
def test_uploads_side_by_side_refuse_no_request(server, disk):
    size = 12 * MB
    with ExitStack() as stack:
        connections = [stack.enter_context(begin_put(server, size)) for _ in range(8)]
        for connection in connections:
            connection.sendall(content(size)[:-1])
        wait_until(lambda: len(open_files(server, disk)) == 8)
        upload(server, 100)
        for connection in connections:
            connection.sendall(content(size)[-1:])
        for connection in connections:
            with http.client.HTTPResponse(connection) as answer:
                answer.begin()
                assert answer.read() == summary_of(size)


@pytest.mark.gate_takes_every(2, first=1)
def test_an_abandoned_upload_frees_its_file(server, disk):
    with begin_put(server, 2 * MB) as connection:
        connection.sendall(bytes(MB))
        wait_until(lambda: open_files(server, disk))
        assert not [*disk.iterdir()]


@pytest.mark.gate_takes_every(2)
def test_a_new_gateway_takes_uploads(server, disk):
    with begin_put(server, 2 * MB) as connection:
        connection.sendall(bytes(MB))
        wait_until(lambda: open_files(server, disk))
        os.kill(server.pid(), signal.SIGKILL)
        wait_until(lambda: not open_files(server, disk))
    upload(server, MB)


def test_an_upload_survives_the_removal_of_the_runtime_directory():
    with cluster(APP, workers=1) as server:
        upload(server, MB)
        remove_directory(path_of(server.cluster.name))
        upload(server, MB)


# --- the limit of one body ------------------------------------------------------------------------


@pytest.mark.gate_takes_every(2, first=1)
def test_the_limit_is_1_gib_and_a_413_is_logged(server):
    assert status_of_announced(server, 1 << 30) == 100
    assert status_of_announced(server, (1 << 30) + 1) == 413
    line = server.cluster.wait_for_log("a request got a 413")
    assert "above 1GiB: send less, or start the cluster with a higher --max-body" in line


def test_max_body_holds_however_it_is_set(tmp_path):
    file, app = tmp_path / "cluster.toml", {"app": APP}
    file.write_text('max_body = "16MiB"')
    for config in (
        load({**app, "max_body": "16MiB"}, (), {}),
        load(app, (), {"CLUSTER_MAX_BODY": "16MiB"}),
        load({**app, "config": str(file)}, (), {}),
        from_options([], {**app, "max_body": "16MiB"}),
    ):
        assert config.max_upload_bytes is None
    file.write_text(to_toml(load(app, (), {})))
    assert load({"config": str(file)}, (), {}).max_upload_bytes == 1 << 30


def test_a_reload_may_set_max_body_to_its_default(tmp_path):
    file = tmp_path / "cluster.toml"
    file.touch()
    with cluster(APP, "--config", str(file), workers=1) as server:
        assert status_of_announced(server, 16 * MIB + 1) == 100
        file.write_text('max_body = "16MiB"')
        server.cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: status_of_announced(server, 16 * MIB + 1) == 413)
        assert server.request("POST", "/", body=blocks(16 * MIB + 1)).status == 413
        upload(server, 16 * MIB)


# --- responses ------------------------------------------------------------------------------------


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("kind", ["whole", "parts"])
@pytest.mark.parametrize("size", [64 * KIB + 1, 256 * KIB, 256 * KIB + 1, 17 * MIB])
def test_a_response_arrives_exactly(server, kind, size):
    assert server.get(f"/{kind}/{size}").body == content(size)


def wait_for_heads(readers):
    for reader in readers:
        reader.recv(1, socket.MSG_PEEK)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("kind", ["whole", "lingering"])
def test_slow_readers_hold_no_worker_and_little_memory(server, kind):
    count, size = 30, 8 * MB
    growth = Growth(server.cluster.launcher.pid)
    with slow_readers(server, f"/{kind}/{size}", count) as readers:
        wait_for_heads(readers)
        upload(server, 100)
        assert growth.peak_mb() < 80
        assert {read_summary(reader) for reader in readers} == {summary_of(size)}


@pytest.mark.gate_takes_every(2)
def test_a_slow_reader_gets_the_chunks_of_a_stream_in_order(server):
    size = 9 * MB
    with (
        slow_readers(server, f"/parts/{size}", 1) as [reader],
        http.client.HTTPResponse(reader) as answer,
    ):
        answer.begin()
        for start in range(0, size, 200_000):
            upload(server, 1)  # meanwhile the stream's worker gets as far ahead as it can
            assert answer.read(200_000) == content(size)[start : start + 200_000]


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("path", [f"/whole/{8 * MB}", f"/parts/{8 * MB}"])
def test_abandoned_downloads_keep_no_memory(server, path):
    growth = Growth(server.pid())
    for _ in range(60):
        with slow_readers(server, path, 1) as readers:
            wait_for_heads(readers)
    assert growth.now_mb() < 25


# --- a full disk ----------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def with_small_disk(tmp_path_factory):
    if subprocess.run(["sh", "-c", "unshare -m true"], capture_output=True).returncode:
        pytest.skip("needs root and unshare")
    disk = str(tmp_path_factory.mktemp("small"))
    prefix = "unshare", "-m", "sh", "-c", 'mount -t tmpfs -o size=4m none "$0" && exec "$@"', disk
    with cluster(APP, *LONG_TIMEOUTS, env={"TMPDIR": disk}, prefix=prefix) as running:
        yield running


def test_a_full_disk_refuses_an_upload_before_its_end(with_small_disk):
    server = with_small_disk
    with begin_put(server, 500 * MB) as connection, http.client.HTTPResponse(connection) as answer:
        connection.sendall(bytes(5 * MB))
        answer.begin()
        assert answer.status == 507
        assert b"No space left on device): free some space, or set TMPDIR" in answer.read()
    assert "set TMPDIR" in server.cluster.wait_for_log("got a 507")
    upload(server, 3 * MB)


def test_a_full_disk_loses_no_response_that_memory_can_hold(with_small_disk):
    with slow_readers(with_small_disk, f"/whole/{8 * MB}", 10) as readers:
        wait_for_heads(readers)
        with_small_disk.cluster.wait_for_log("responses wait in memory")
        upload(with_small_disk, 64 * KIB)
        assert {read_summary(reader) for reader in readers} == {summary_of(8 * MB)}


def test_downloads_end_if_disk_and_memory_are_full(with_small_disk):
    size = 15 * MB
    with slow_readers(with_small_disk, f"/whole/{size}", 22) as readers:
        wait_for_heads(readers)
        assert "set TMPDIR" in with_small_disk.cluster.wait_for_log("a download was ended")
        assert 19 <= [*map(read_summary, readers)].count(summary_of(size)) < 22


# --- workers on other machines --------------------------------------------------------------------


@contextmanager
def with_endpoint(folder, *arguments):
    endpoint, file = free_address(), folder / "cluster.toml"
    file.write_text(f'[[pool]]\nname = "far"\nendpoints = ["{endpoint}"]\n')
    command = [sys.executable, "-m", "balancer", "worker", "--app", APP, "--bind", endpoint]
    with subprocess.Popen(command, cwd=PROJECT) as worker:
        try:
            arguments = "--app", APP, "--config", str(file), *arguments
            with gateway(*arguments, workers=1, env={"TMPDIR": str(folder)}) as server:
                yield server
        finally:
            worker.kill()


def test_uploads_for_other_machines_keep_max_body_and_wait_their_turn(tmp_path):
    held = tmp_path / "held"
    with (
        with_endpoint(tmp_path, "--queue-limit-bytes", "8MB", *LONG_TIMEOUTS) as server,
        ThreadPoolExecutor(10) as pool,
    ):
        assert status_of_announced(server, 16 * MIB + 1) == 413
        calls = [pool.submit(upload, server, 100, f"/held?{held}")]
        wait_until(held.exists)
        calls += [pool.submit(upload, server, 2 * MB - KIB) for _ in range(8)]
        wait_until(lambda: server.cluster.look()["queue"]["length"] == 3)
        wait_until(lambda: len(open_files(server, tmp_path)) == 5)
        calls.append(pool.submit(upload, server, 64 * KIB))
        wait_until(lambda: server.cluster.look()["queue"]["length"] == 4)
        held.unlink()
        for call in calls:
            call.result()
        upload(server, 100_000)
        upload(server, 12 * MB)


def test_responses_from_other_machines_move_to_files(tmp_path):
    size = 4 * MB
    with with_endpoint(tmp_path, *LONG_TIMEOUTS) as server:
        with slow_readers(server, f"/whole/{size}", 20) as readers:
            wait_for_heads(readers)
            wait_until(lambda: len(open_files(server, tmp_path)) == 12)  # 32 MiB hold the others
            assert {read_summary(reader) for reader in readers} == {summary_of(size)}
        wait_until(lambda: not open_files(server, tmp_path))
