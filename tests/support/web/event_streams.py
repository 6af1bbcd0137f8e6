"""Hold many event streams open from one thread."""

import http.client
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from balancer.system.process.descriptor_limit import raise_descriptor_limit
from tests.support.http import HttpClient

AT_ONCE = 100
"""So many requests are sent before their responses are read. Every server's backlog holds them."""


@contextmanager
def event_streams(
    server: HttpClient, path: str, count: int, body: str = ""
) -> Iterator[list[http.client.HTTPResponse]]:
    """Yield the responses to ``count`` requests. Only their heads have been read. A request with
    a body is a POST."""
    raise_descriptor_limit()
    method = "POST" if body else "GET"
    head = f"{method} {path} HTTP/1.1\r\nHost: {server.host}\r\nAccept: text/event-stream"
    request = f"{head}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    responses: list[http.client.HTTPResponse] = []
    with ExitStack() as stack:
        for start in range(0, count, AT_ONCE):
            for _ in range(min(AT_ONCE, count - start)):
                connection = stack.enter_context(server.connect())
                connection.sendall(request)
                responses.append(stack.enter_context(http.client.HTTPResponse(connection)))
            for response in responses[start:]:
                response.begin()
        yield responses


def next_event(response: http.client.HTTPResponse) -> str:
    """Wait for an event of one line, and return its data."""
    assert response.status == 200, response.read()
    line = response.readline()
    assert response.readline() == b"\n", line
    return line.decode().removeprefix("data: ").rstrip()
