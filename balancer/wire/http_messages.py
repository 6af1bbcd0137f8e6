"""The HTTP request and response that the gateway and the workers of an application exchange.

Both are ordinary msgpack values. A response is the list ``[status, headers, body]``. If it is
streamed, that list is the first chunk, and each further chunk has more bytes of the body.
"""

import re
from collections.abc import Sequence
from typing import TypedDict

Headers = Sequence[Sequence[bytes]]
"""The name and the value of each header, in order."""


class HttpRequest(TypedDict):
    """A whole HTTP request. All keys but ``body`` mean the same as in an ASGI scope."""

    method: str
    raw_path: bytes
    query_string: bytes
    http_version: str
    scheme: str
    client: tuple[str, int] | None
    server: tuple[str, int] | None
    headers: Headers
    body: bytes


METHOD_AND_PATH_BYTES = 256
_METHOD_AND_PATH = rb"(?s).\xa6method.([A-Z-]+)\xa8raw_path(?:\xc4.|\xc5..)([!-~]*)"
_LIST_OF_3, _UINT_8, _UINT_16 = 0x93, 0xCC, 0xCD


def method_and_path_of(request: bytes) -> str:
    """Return a text like ``GET /items`` from the first bytes of a packed request; "" for any other
    value. It leaves out the query, which may have secrets."""
    found = re.match(_METHOD_AND_PATH, request)
    return f"{found[1].decode()} {found[2].decode()}" if found else ""


def status_of(response: bytes | memoryview) -> int:
    """Return the status of a packed response without decoding its body; 200 for any other value."""
    if len(response) < 4 or response[0] != _LIST_OF_3:
        return 200
    if response[1] == _UINT_16:
        return response[2] << 8 | response[3]
    return response[2] if response[1] == _UINT_8 else 200
