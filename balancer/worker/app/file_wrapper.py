"""``wsgi.file_wrapper``: send a file as the body of a WSGI response.

A large regular file is passed to the HTTP gateway, which holds the client's connection. The gateway
has the kernel send the file to the client. The worker reads any other file, and sends its bytes in
messages. Examples are the result of ``gzip.open``, and Flask's answer to a request with a ``Range``
header.

The worker also reads a regular file itself if the gateway uses TLS, or if the application has any
remote workers. In the second case, that applies to the application's local workers, too.
"""

import io
import os
import stat
from contextlib import suppress
from typing import Any
from wsgiref.util import FileWrapper

from balancer.worker.app.exchange import CHUNK_BYTES_MAX, Exchange
from balancer.worker.app.request_body import give_file


def wrap_file(file: Any, block_size: int = 8192) -> FileWrapper:
    """Return an iterable over the file's blocks. A regular file or a BytesIO is read in large
    blocks. Any other source, such as a pipe, keeps ``block_size``, because a large read might have
    to wait."""
    is_stored = isinstance(file, io.BytesIO)
    with suppress(AttributeError, OSError, ValueError):
        is_stored = is_stored or stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    return FileWrapper(file, CHUNK_BYTES_MAX if is_stored else block_size)


def send_by_kernel(exchange: Exchange, wrapper: FileWrapper) -> bool:
    """Have the gateway send the file from its current position on, and move the position past the
    bytes that were sent. Return False if the caller must read the file instead.

    A file of up to CHUNK_BYTES_MAX is left to the caller. It fits into one message, so the worker
    is free at once, and need not wait until the gateway has sent the file.
    """
    file = _plain_file(wrapper.filelike)
    if file is None or not (exchange.request.get("takes_file") and exchange.response.status):
        return False
    try:
        file.flush()
        start = file.tell()
        size_bytes = exchange.response.allowed_of(os.fstat(file.fileno()).st_size - start)
        if size_bytes <= CHUNK_BYTES_MAX:
            return False
        give_file(exchange.request, file.fileno())
    except OSError, ValueError:
        return False
    file.seek(start + size_bytes)
    with exchange.lock:
        exchange.write_file(start, size_bytes)
    return True


def _plain_file(source: Any) -> Any:
    """Return the operating system's file behind ``source``, if ``source.read`` gives that file's
    bytes unchanged; else None.

    It is not enough that ``source`` has a descriptor: the descriptor of ``gzip.open`` is that of
    the compressed file.
    """
    read = getattr(source, "read", None)
    file: Any = getattr(read, "__self__", None)
    raw = file.raw if type(file) in (io.BufferedReader, io.BufferedRandom) else file
    is_plain = type(raw) is io.FileIO and isinstance(read, type(len)) and read.__name__ == "read"
    return file if is_plain and not raw.closed and raw.readable() else None
