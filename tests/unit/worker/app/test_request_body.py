"""A worker reads the body of an HTTP request from the request, or from the gateway's file."""

import os
from unittest import mock

import pytest

from balancer import BadRequest, Decline
from balancer.worker.app import request_body
from balancer.worker.app.request_body import body_bytes_of, open_body

IN_FILE = {"body_bytes": 10}


def test_a_small_body_is_in_the_request():
    request = {"body": b"small"}
    assert (open_body(request).read(), body_bytes_of(request)) == (b"small", 5)


def test_each_reader_of_a_shared_file_gets_the_whole_body(monkeypatch, tmp_path):
    with open(tmp_path / "body", "w+b", buffering=0) as file:
        file.write(b"0123456789")
        monkeypatch.setattr(request_body, "ask_for_file", lambda *_: (os.dup(file.fileno()), 0))
        with open_body(IN_FILE) as first, open_body(IN_FILE) as second:
            assert first.read(4) == b"0123"
            assert second.read(2**60) == b"0123456789"
            assert first.read() == b"456789"


@pytest.mark.parametrize(
    ("failure", "error"), [(ConnectionError, BadRequest), (FileNotFoundError, Decline)]
)
def test_a_dropped_body_is_refused_and_one_on_another_machine_declined(monkeypatch, failure, error):
    monkeypatch.setattr(request_body, "ask_for_file", mock.Mock(side_effect=failure))
    with pytest.raises(error):
        open_body(IN_FILE, is_at_endpoint=True)
