"""An HTTP client for a server on loopback."""

import http.client
import json
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from tests.support.waiting import PATIENCE_S


@dataclass(frozen=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    """By their names in lower case."""
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class HttpClient:
    """Makes a new connection for each request. ``host`` is the value of the Host header."""

    def __init__(self, port: int, host: str = "") -> None:
        self.port = port
        self.host = host or f"127.0.0.1:{port}"

    def request(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        *,
        may_be_cut: bool = False,
    ) -> Answer:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)
        try:
            connection.request(method, path, body or None, {"Host": self.host, **(headers or {})})
            response = connection.getresponse()
            head = {name.lower(): value for name, value in response.getheaders()}
            return Answer(response.status, head, response.read())
        except http.client.IncompleteRead as cut:
            if not may_be_cut:
                raise
            return Answer(response.status, head, cut.partial)
        finally:
            connection.close()

    def get(self, path: str, **headers: str) -> Answer:
        """Headers are named with underscores."""
        return self.request("GET", path, _named(headers))

    def post(self, path: str, value: Any, **headers: str) -> Answer:
        """Send the value as JSON, or bytes as they are."""
        body = value if isinstance(value, bytes) else json.dumps(value).encode()
        return self.request("POST", path, _named(headers), body)

    def post_until_cut(self, path: str, value: Any, **headers: str) -> Answer:
        """Like ``post``, but return what has arrived even if the response is incomplete."""
        body = json.dumps(value).encode()
        return self.request("POST", path, _named(headers), body, may_be_cut=True)

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), timeout=PATIENCE_S)


def _named(headers: Mapping[str, str]) -> dict[str, str]:
    return {name.replace("_", "-"): value for name, value in headers.items()}
