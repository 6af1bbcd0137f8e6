"""The bytes of a connection become HTTP requests, however they are split."""

from unittest.mock import Mock

import pytest

from balancer.web.request_parser import HEAD_BYTES_MAX, InvalidHttp, RequestParser

TWO_REQUESTS = (
    b"POST /add?n=1 HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello"
    b"PUT http://b/ HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
    b"2\r\nhi\r\n0\r\n\r\n"
)


def parse(*pieces):
    """Return each request's method, path, query, host and body, and whether another may follow."""
    found = []

    def on_request(request, headers, keeps_alive):
        body = bytearray()
        target = request["raw_path"], request["query_string"]
        found.append((request["method"], *target, headers[b"host"], body, keeps_alive))
        return Mock(add_body=body.extend)

    parser = RequestParser({}, on_request)
    for piece in pieces:
        parser.feed(piece)
    return found


@pytest.mark.parametrize("size", [1, 7, len(TWO_REQUESTS)])
def test_requests_in_pieces_of_any_size_are_parsed_in_order(size):
    pieces = [TWO_REQUESTS[start : start + size] for start in range(0, len(TWO_REQUESTS), size)]
    assert parse(*pieces) == [
        ("POST", b"/add", b"n=1", b"a", b"hello", True),
        ("PUT", b"/", b"", b"b", b"hi", False),
    ]


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"hello\r\n", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400),
        (b"GET /" + b"x" * HEAD_BYTES_MAX, 414),
        (b"GET / HTTP/1.1\r\nX: " + b"x" * HEAD_BYTES_MAX, 431),
    ],
    ids=["no HTTP", "two hosts", "long URL", "long header"],
)
def test_an_invalid_or_endless_head_is_refused(data, status):
    with pytest.raises(InvalidHttp) as caught:
        parse(data)
    assert caught.value.status == status
