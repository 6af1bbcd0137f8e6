"""Large parts of a response go to the gateway in a file, and small ones in the message."""

import os
from contextlib import closing
from unittest import mock

import pytest

from balancer.worker.app import response_file
from balancer.worker.app.response_file import MESSAGE_BYTES_MAX, ResponseFile, whole_body

REQUEST = {"files": [b"directory", b"token"]}
SIZE, NUMBER = MESSAGE_BYTES_MAX + 1, 7


@pytest.fixture
def file(monkeypatch, tmp_path):
    """The file that the gateway gives to the worker."""
    path, flags = tmp_path / "response", os.O_RDWR | os.O_CREAT
    monkeypatch.setattr(response_file, "ask_for_file", lambda *_: (os.open(path, flags), NUMBER))
    return path


def test_only_a_large_body_is_written_to_the_file(file):
    assert whole_body(REQUEST, [b"a", b"b"]) == b"ab"
    assert not file.exists()
    assert whole_body(REQUEST, [b"a", bytes(SIZE - 1)]) == (NUMBER, 0, SIZE)
    assert file.read_bytes() == b"a" + bytes(SIZE - 1)


def test_the_chunks_of_a_stream_use_two_regions_in_turn(file):
    with closing(ResponseFile(REQUEST, SIZE, places=2)) as chunks:
        ranges = [chunks.write([letter * SIZE]) for letter in (b"a", b"b", b"c")]
    assert [start for _, start, _ in ranges] == [0, SIZE, 0]
    assert file.read_bytes() == b"c" * SIZE + b"b" * SIZE


def test_a_large_body_goes_in_the_message_if_the_gateway_gives_no_file(monkeypatch):
    monkeypatch.setattr(response_file, "ask_for_file", mock.Mock(side_effect=ConnectionError))
    assert whole_body(REQUEST, [bytes(SIZE)]) == bytes(SIZE)
