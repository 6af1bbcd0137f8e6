"""Open the body of an HTTP request."""

import io
from typing import BinaryIO

from balancer.wire.http_messages import HttpRequest


def open_body(request: HttpRequest) -> BinaryIO:
    """Return the body as a file. The caller closes it."""
    return io.BytesIO(request["body"])


def body_bytes_of(request: HttpRequest) -> int:
    """Return the size of the body."""
    return len(request["body"])
