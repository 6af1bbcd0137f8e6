"""The messages of a stream between a balancer and a worker, as the protocol page describes them."""

from pathlib import Path
from typing import Any

import msgpack
import pytest
import zmq

from tests.support.worker_process import link, serving, started, wait_for_log

JOBS = "tests.support.handlers.streaming_jobs:Jobs"
NIL = b"\xc0"
END = [{"stream": "end"}, None]


@pytest.fixture(scope="module")
def worker():
    with started(JOBS) as worker:
        yield worker


@pytest.fixture(scope="module")
def endpoint(worker):
    return worker.event()["endpoint"]


@pytest.fixture
def req(endpoint):
    with link(endpoint) as req:
        yield req


def ask(req: zmq.SyncSocket, payload: Any = None, **header: Any) -> list[Any]:
    req.send_multipart([msgpack.packb(header), msgpack.packb(payload)])
    return [msgpack.unpackb(frame) for frame in req.recv_multipart()]


def test_a_worker_sends_one_chunk_for_each_request(req):
    assert ask(req, 2, id="1", route="count", stream="begin") == [{"stream": "piece"}, 0]
    assert ask(req, stream="next") == [{"stream": "piece"}, 1]
    assert ask(req, stream="next") == END
    assert ask(req, 2, id="2", route="count") == [[0, 1]]
    assert ask(req, 2, id="3", route="double", stream="begin") == [4]


def test_a_stream_ends_when_it_is_closed_and_when_another_balancer_comes(req, tmp_path):
    for number, last in enumerate(({"stream": "close"}, {"op": "ping"})):
        end = tmp_path / str(number)
        ask(req, str(end), id="1", route="write_end", stream="begin")
        assert not end.exists()
        ask(req, **last)
        assert end.read_text() == "closed after 0"
        assert ask(req, stream="next") == [{"status": 404}, None]
    assert ask(req, stream="close") == END


@pytest.mark.slow
def test_a_stream_ends_with_its_worker(tmp_path: Path) -> None:
    with serving(JOBS) as (worker, req):
        ask(req, str(tmp_path / "end"), id="1", route="write_end", stream="begin")
        worker.process.terminate()
        assert worker.exit_code() == 0
        assert (tmp_path / "end").exists()


def test_an_exception_during_the_end_is_logged(worker, req):
    ask(req, 1, id="1", route="fail_at_end", stream="begin")
    assert ask(req, stream="close") == END
    wait_for_log(worker, "OSError: cannot close")
    assert ask(req, 1, id="2", route="double") == [2]


def test_an_unknown_stream_command_gets_a_400(req):
    header, _ = ask(req, 1, id="1", route="count", stream="faster")
    assert header == {"status": 400, "error": "stream must be begin, next or close"}
