"""The response of an application, as the worker buffers it and the balancer reads it."""

import pytest

from balancer.protocol.wire.encoding import unpack
from balancer.protocol.wire.http_messages import status_of
from balancer.protocol.wire.worker_messages import encode_value
from balancer.worker.app.response import AppResponse


@pytest.mark.parametrize("status", [200, 255, 256, 404, 999])
def test_the_balancer_reads_the_status_of_a_packed_response(status):
    [packed] = encode_value([status, [], b""])
    assert status_of(packed) == unpack(packed)[0] == status


def begun(method="GET", status=200, headers=()):
    response = AppResponse(method)
    response.start(status, headers)
    return response


def test_the_parts_of_a_body_are_taken_in_order_up_to_a_size():
    response = begun()
    response.add(b"abc")
    response.add(bytearray(b"def"))
    assert [b"".join(response.take(4)) for _ in range(3)] == [b"abcd", b"ef", b""]


def test_a_body_must_reach_its_content_length_and_is_cut_there():
    response = begun(headers=[(b"Content-Length", b"4")])
    response.add(b"abc")
    with pytest.raises(RuntimeError, match="1 bytes shorter"):
        response.end()
    response.add(b"def")
    assert (b"".join(response.take(100)), response.is_complete) == (b"abcd", True)


@pytest.mark.parametrize(("method", "status"), [("HEAD", 200), ("GET", 204), ("GET", 304)])
def test_a_response_that_must_have_no_body_drops_it(method, status):
    response = begun(method, status)
    response.add(b"abc")
    assert response.take(100) == []


@pytest.mark.parametrize("header", [(b"a b", b"1"), (b"a", b"1\r\n"), (b"content-length", b"x")])
def test_an_invalid_header_is_refused(header):
    with pytest.raises(ValueError, match=r"does not allow|must be a number"):
        begun(headers=[header])
