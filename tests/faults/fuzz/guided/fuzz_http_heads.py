"""HTTP heads: only InvalidHttp or Refusal, and the same requests however the bytes are cut."""

from types import SimpleNamespace

from balancer.web import guards
from balancer.web.gateway import http_request
from balancer.web.gateway.http_response import Refusal, repeat_request_id
from balancer.web.gateway.streamed_response import accepted_format
from balancer.web.http_exchange import HttpExchange
from balancer.web.request_parser import InvalidHttp, RequestParser
from tests.faults.fuzz.guided.inputs import cut, outcome

GUARD = guards.Guard(SimpleNamespace(tokens=None, hosts={"a"}, proxy_hosts=(), where_to_set=str))
CONNECTION = SimpleNamespace(state=SimpleNamespace(date_line=b""))


def parse(pieces):
    exchanges = []

    def on_request(*parts):
        exchanges.append(HttpExchange(CONNECTION, *parts))
        return exchanges[-1]

    parser = RequestParser({"http_version": "1.1"}, on_request)
    is_refused = outcome(InvalidHttp, list, map(parser.feed, pieces)) is InvalidHttp
    return exchanges, is_refused


def content(exchanges):
    return [(one.request, one.headers, one.unread) for one in exchanges if one.is_received]


def check(data):
    (whole, is_refused), (split, is_split_refused) = parse([data]), parse(cut(data))
    if data.isascii():
        assert (content(whole), is_refused) == (content(split), is_split_refused)
    else:  # a raw non-ASCII URL is accepted only in the first line of a read
        assert all(a == b for a, b in zip(content(whole), content(split), strict=False))
    for exchange in whole:
        headers, response = exchange.headers, {}
        GUARD.refusal(exchange)
        guards._read_token(headers.get(b"authorization", b""))
        outcome(Refusal, lambda found: http_request.read_options(found, max_s=300), headers)
        outcome(Refusal, http_request._is_gzip, headers)
        http_request.read_caller(headers, with_trace=True)
        accepted_format(headers.get(b"accept", b""))
        assert int(headers.get(b"content-length", 0)) >= len(exchange.unread) or (
            b"transfer-encoding" in headers
        )
        repeat_request_id(headers, response)
        exchange.start(200, response.items(), 0)


def seeds():
    lines = [f"{name}: 1" for name in http_request.HEADERS]
    lines += "Accept: text/event-stream;q=0.5\r\nAccept: */*", "Content-Encoding: gzip"
    lines += "Connection: Upgrade\r\nUpgrade: h2c", "Connection: close", "Expect: 100-continue"
    lines += "Origin: http://a\r\nSec-Fetch-Site: same-origin", "Authorization: Basic YTpi"
    ends = "Content-Length: 2\r\n\r\nhi", "Transfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n"
    starts = "POST /add?n=%31", "PUT http://a/b", "OPTIONS *", "GET /?é", "CONNECT a:1"
    return [
        f"{start} HTTP/1.1\r\nHost: a\r\n{line}\r\n{end}GET / HTTP/1.0\r\n\r\n".encode()
        for start in starts
        for line in lines
        for end in ends
    ]
