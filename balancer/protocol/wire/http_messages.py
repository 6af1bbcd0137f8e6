"""The format of the HTTP requests and responses that the HTTP gateway exchanges, through the
balancer, with the workers of a web application.

Both are ordinary msgpack values. A request is an ``HttpRequest``. A response is the list ``[status,
headers, body]``. If the response is streamed, that list is the first chunk, and each further chunk
has more bytes of the body. A chunk that is nil says that the body is complete, although the
application is still running.

The list may have a fourth item, the text of the status. It may also have a fifth item: true says
that the body ends with this first chunk, and false that long pauses may come between the chunks.
The gateway then sets the header field ``silent`` when it asks for each chunk, which tells the
balancer to tolerate such pauses.

Large bodies need not travel in messages. If a request has ``files``, which only workers on the
gateway's machine get, the worker may connect to FILES_SOCKET and ask the gateway for one temporary
file on each connection. The gateway answers with a file descriptor, or refuses by closing the
connection. A FileRange may then take the place of a later chunk, or of the complete body in the
list. If the request has ``takes_file``, the worker may also send the gateway the descriptor of one
file of its own, which gets the number FILE_OF_APP.

A worker that has no answer yet may ask whether the client is still waiting, by
replying with the header {"stream": "wait"} and the value nil. The balancer sends the same message
back for yes, and {"stream": "close"} for no. The question neither ends the attempt nor restarts its
time limit. The order to close a stream may have a time limit, ``remaining_ms``.
"""

import re
import struct
from collections.abc import Sequence
from typing import NotRequired, TypedDict

VERSION = 3
"""The version of this format. A worker refuses a request that has another."""

FILES_SOCKET = "bodies.sock"
TOKEN_BYTES = 16
FILE_QUESTION = struct.Struct(f"!{TOKEN_BYTES}sQ")
"""The layout of a worker's message on FILES_SOCKET: the token from the request's ``files``, and the
size of a response for which the worker wants a file. The size 0 asks for the file with the
request's body."""
FILE_ANSWER = struct.Struct("!I")
"""The gateway's answer on FILES_SOCKET: the number by which a FileRange refers to the file."""

FILE_OF_APP = 0xFFFFFFFF
"""The file number that stands for the application's own file, which a worker has handed to the
gateway."""

FileRange = tuple[int, int, int]
"""A part of a response that is in a file: the file's number, the offset and the size in bytes."""
Headers = Sequence[Sequence[bytes]]
"""The name and the value of each header, in order."""


class HttpRequest(TypedDict):
    """A whole HTTP request. The keys that also occur in an ASGI scope have the same meaning
    here."""

    method: str
    raw_path: bytes
    query_string: bytes
    http_version: str
    scheme: str
    client: tuple[str, int] | None
    server: tuple[str, int | None] | None
    headers: Headers
    body: NotRequired[bytes]
    """The request's body. It is missing if the body is in a file."""
    body_bytes: NotRequired[int]
    """The size of a body that is in a file."""
    files: NotRequired[tuple[bytes, bytes]]
    """The directory that contains FILES_SOCKET, and a random token by which the worker identifies
    this request on that socket."""
    takes_file: NotRequired[bool]
    """True if the worker may give the gateway a file to send."""
    version: NotRequired[int]
    root_path: NotRequired[str]
    """The path prefix under which the application is served, from the option ``root_path``."""


METHOD_AND_PATH_BYTES = 256
_METHOD_AND_PATH = rb"(?s).\xa6method.([A-Z-]+)\xa8raw_path(?:\xc4.|\xc5..)([!-~]*)"
_LISTS_OF_3_TO_5, _UINT_8, _UINT_16 = (0x93, 0x94, 0x95), 0xCC, 0xCD


def method_and_path_of(request: bytes) -> str:
    """Return a text like ``GET /items`` from the first bytes of a packed request; "" for any other
    value. It leaves out the query, which may have secrets."""
    found = re.match(_METHOD_AND_PATH, request)
    return f"{found[1].decode()} {found[2].decode()}" if found else ""


def status_of(response: bytes | memoryview) -> int:
    """Return the status of a packed response without decoding its body; 200 for any other value."""
    if len(response) < 4 or response[0] not in _LISTS_OF_3_TO_5:
        return 200
    if response[1] == _UINT_16:
        return response[2] << 8 | response[3]
    return response[2] if response[1] == _UINT_8 else 200
