"""A response that exceeds the limit of memory moves to a file while its client reads slowly."""

import asyncio
from unittest.mock import Mock

import pytest

from balancer.protocol.default_limits import Limits
from balancer.web.gateway.large_bodies import unsent_bodies
from balancer.web.gateway.large_bodies.temporary_files import NoRoom, TemporaryFiles
from balancer.web.gateway.large_bodies.unsent_bodies import UnsentBodies, UnsentBody
from balancer.web.http_exchange import WRITE_BYTES
from tests.support.waiting import PATIENCE_S

DATA = b"0123456789" * (WRITE_BYTES // 4)


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.setattr(unsent_bodies, "MEMORY_BYTES_MAX", len(DATA) - 1)
    files = TemporaryFiles(str(tmp_path), Limits())
    with files.thread:
        yield files


def download(files, log, body, may_read):
    """Return what a client receives that does not read until ``may_read`` returns True."""
    received = bytearray()

    async def write(piece, **_):
        async with asyncio.timeout(PATIENCE_S):
            while not may_read():
                await asyncio.sleep(0.001)
        received.extend(piece)

    asyncio.run(UnsentBodies(files, log).send(body, Mock(write=write), is_last=True))
    return received


def test_a_slow_client_is_served_from_a_file_which_is_then_freed(files):
    body = UnsentBody(len(DATA), DATA)
    assert download(files, Mock(), body, lambda: not body.data) == DATA
    assert (body.file.size_bytes, files.used_bytes) == (len(DATA), 0)


def test_without_room_on_the_disk_the_response_stays_in_memory(files):
    files.take, log = Mock(side_effect=NoRoom("the disk is full")), Mock()
    assert download(files, log, UnsentBody(len(DATA), DATA), lambda: log.warn.called) == DATA
    assert log.warn.call_args.args[0] == "responses wait in memory"
