"""A file reaches its client, whether or not the kernel accepts ``sendfile``."""

import asyncio
import errno
import itertools
import os
import random
import socket

import pytest

from balancer.web.file_sender import FileSender
from tests.support.waiting import PATIENCE_S

CONTENT = random.Random(1).randbytes(3_000_000)
START, SIZE_BYTES = 1234, 2_500_000


@pytest.fixture
def path(tmp_path):
    (tmp_path / "file").write_bytes(CONTENT)
    return tmp_path / "file"


def refuse_sendfile(monkeypatch, name, after_calls):
    real, calls = os.sendfile, itertools.count()

    def sendfile(*arguments):
        if next(calls) >= after_calls:
            raise OSError(getattr(errno, name), name)
        return real(*arguments)

    monkeypatch.setattr(os, "sendfile", sendfile)


def download(path, on_first_bytes=lambda client: None):
    """Return the sender, and what a client has read. Small buffers make most writes partial."""

    def read(client):
        first = client.recv(100)
        on_first_bytes(client)
        return first + b"".join(iter(lambda: client.recv(5000), b""))

    async def run(server, client, sender):
        reading = asyncio.create_task(asyncio.to_thread(read, client))
        try:
            await asyncio.wait_for(sender.send(server.fileno()), PATIENCE_S)
        finally:
            server.close()
        return sender, await reading

    server, client = socket.socketpair()
    with server, client, path.open("rb") as file:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16 * 1024)
        server.setblocking(False)
        client.settimeout(PATIENCE_S)
        return asyncio.run(run(server, client, FileSender(file.fileno(), START, SIZE_BYTES)))


def test_the_last_byte_is_left_to_the_event_loop(path):
    sender, received = download(path)
    assert len(received) == SIZE_BYTES - 1
    assert received + sender.last_byte == CONTENT[START:][:SIZE_BYTES]


@pytest.mark.slow
@pytest.mark.parametrize("after_calls", [0, 3])
@pytest.mark.parametrize("name", ["EINVAL", "ENOSYS", "EOPNOTSUPP", "EPERM"])
def test_if_sendfile_is_refused_the_file_is_read_and_written(path, monkeypatch, name, after_calls):
    refuse_sendfile(monkeypatch, name, after_calls)
    sender, received = download(path)
    assert received + sender.last_byte == CONTENT[START:][:SIZE_BYTES]


@pytest.mark.parametrize("is_refused", [False, True])
@pytest.mark.parametrize("left_bytes", [1_000_000, START + SIZE_BYTES - 1])
def test_a_file_that_becomes_shorter_is_an_error(path, monkeypatch, left_bytes, is_refused):
    if is_refused:
        refuse_sendfile(monkeypatch, "EINVAL", 0)
    with pytest.raises(OSError, match="the file has become shorter"):
        download(path, lambda _: os.truncate(path, left_bytes))


def test_a_client_that_leaves_ends_the_reading_and_writing(path, monkeypatch):
    refuse_sendfile(monkeypatch, "EINVAL", 0)
    sender, _ = download(path, lambda client: client.shutdown(socket.SHUT_RDWR))
    assert sender.unsent_bytes
    assert not sender.last_byte
