"""The gateway's temporary files, and how a worker reads them."""

import asyncio
import os
import sys
import tempfile
from contextlib import closing

import pytest

from balancer.errors.handler import BadRequest
from balancer.protocol.default_limits import Limits
from balancer.web.gateway.large_bodies.shared_files import SharedFiles
from balancer.web.gateway.large_bodies.temporary_files import (
    DISK_BYTES_MAX,
    BodyFile,
    NoRoom,
    TemporaryFiles,
)
from balancer.worker.app.request_body import open_body
from balancer.worker.app.response_file import whole_body

LINES = b"".join(b"line %d\n" % number for number in range(200_000))


def as_worker(use):
    """Call ``use`` with a request whose body is in a file, and with the gateway's files."""

    async def serve(directory):
        files = TemporaryFiles(directory, Limits())
        shared = SharedFiles(directory, files)
        await asyncio.sleep(0)  # its task begins to listen; the append below need not yield to it
        with closing(shared.begin_request()) as ours:
            ours.upload = BodyFile(files)
            await ours.upload.append(LINES)
            request = {"files": (os.fsencode(directory), ours.token), "body_bytes": len(LINES)}
            await asyncio.to_thread(use, request, files)
        assert files.used_bytes == 0
        with pytest.raises(BadRequest, match="no longer has the body"):
            await asyncio.to_thread(open_body, request)

    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(serve(directory))


@pytest.mark.slow
def test_two_workers_read_one_body_each_at_its_own_position():
    def read(request, files):
        with open_body(request) as first, open_body(request) as second:
            assert first.read(100_000) == LINES[:100_000]
            assert [*second] == LINES.splitlines(keepends=True)
            assert first.read(sys.maxsize) == LINES[100_000:]
            assert first.read() == b""
            first.seek(0)
            assert first.read() == LINES

    as_worker(read)


def test_a_response_stays_in_its_message_if_the_files_are_at_their_limit():
    def respond(request, files):
        assert [whole_body(request, [LINES]) for _ in range(2)] == [
            (0, 0, len(LINES)),
            (1, 0, len(LINES)),
        ]
        others_bytes = DISK_BYTES_MAX - files.used_bytes
        files.take(others_bytes)
        assert whole_body(request, [LINES]) == LINES
        files.used_bytes -= others_bytes

    as_worker(respond)


@pytest.mark.parametrize(("max_body_bytes", "limit_gib"), [(1 << 30, 8), (20 << 30, 20)])
def test_the_files_have_a_common_limit(tmp_path, max_body_bytes, limit_gib):
    async def fill():
        files = TemporaryFiles(str(tmp_path), Limits(max_body_bytes=max_body_bytes))
        with closing(BodyFile(files)) as second:
            with closing(BodyFile(files)) as first:
                await first.reserve(limit_gib << 30)
                with pytest.raises(NoRoom, match=f"limit of {limit_gib}GiB"):
                    await second.append(b"x")
            await second.append(b"y")
            assert await second.read(0, 1) == b"y"

    asyncio.run(fill())


def test_a_body_is_stored_after_tmpdir_is_removed(monkeypatch, tmp_path):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with closing(BodyFile(TemporaryFiles(str(tmp_path), Limits()))) as body:
        tmp_path.rmdir()
        asyncio.run(body.append(b"text"))
        assert asyncio.run(body.read(0, 4)) == b"text"
