"""The HTTP request and response that the gateway and the workers of an application exchange.

Both are ordinary msgpack values. A response is the list ``[status, headers, body]``. If it is
streamed, that list is the first chunk, and each further chunk has more bytes of the body. The
chunk nil says that the body has ended, although the application has not.

For a request of ``version`` 2, the list may have the text of the status as a fourth item. A fifth
item, true, says that the body ends with this first chunk. From version 3 on it may be false: the
stream may then be silent for long, and the gateway asks for its chunks with ``silent``.

A request with ``files`` lets a worker ask the gateway for temporary files, one on each connection
to FILES_SOCKET. The gateway answers with a descriptor, or closes the connection. A FileRange may
then stand for a later chunk, or in the list for the complete body. With ``takes_file``, a
worker may instead send the descriptor of one file there, which gets the number FILE_OF_APP.

With ``version`` 2, a worker may also reply {"stream": "wait"}, nil before its answer, to ask
whether the client still waits. The balancer sends the same for yes, and {"stream": "close"} for no.
The attempt and its time limit go on. The order to close a stream may have ``remaining_ms``. Only
the cluster's own workers get ``files``.
"""

import re
import struct
from collections.abc import Sequence
from typing import NotRequired, TypedDict

VERSION = 3
TELLS_VERSION = 3
"""From this version on, the balancer tells a worker with lanes which clients have left."""

FILES_SOCKET = "bodies.sock"
TOKEN_BYTES = 16
FILE_QUESTION = struct.Struct(f"!{TOKEN_BYTES}sQ")
"""The request's token, and the size of a response that needs a file; 0 for the request's body."""
FILE_ANSWER = struct.Struct("!I")
"""The number of a file for a response."""

FILE_OF_APP = 0xFFFFFFFF
"""The number of the file that a worker has given to the gateway."""

FileRange = tuple[int, int, int]
"""The number of a file, and the start and the size of bytes in it."""
Headers = Sequence[Sequence[bytes]]
"""The name and the value of each header, in order."""


class HttpRequest(TypedDict):
    """A whole HTTP request. The keys that an ASGI scope has, too, mean the same."""

    method: str
    raw_path: bytes
    query_string: bytes
    http_version: str
    scheme: str
    client: tuple[str, int] | None
    server: tuple[str, int | None] | None
    headers: Headers
    body: NotRequired[bytes]
    """Missing if the body is in a file, so that a worker that knows no files refuses it."""
    body_bytes: NotRequired[int]
    """The size of a body that is in a file."""
    files: NotRequired[tuple[bytes, bytes]]
    """The directory of FILES_SOCKET, and the request's token."""
    takes_file: NotRequired[bool]
    """True if the worker may give the gateway a file to send."""
    version: NotRequired[int]
    root_path: NotRequired[str]
    """The prefix that a trusted proxy has named."""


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
