"""``wsgi.file_wrapper``: let the gateway's kernel send a large file, and read any other."""

import io
import os
import stat
from contextlib import suppress
from typing import Any
from wsgiref.util import FileWrapper

from balancer.worker.app.exchange import CHUNK_BYTES_MAX, Exchange
from balancer.worker.app.request_body import give_file


def wrap_file(file: Any, block_size: int = 8192) -> FileWrapper:
    """Read a stored file in large blocks. Any other source may make a large read wait."""
    is_stored = isinstance(file, io.BytesIO)
    with suppress(AttributeError, OSError, ValueError):
        is_stored = is_stored or stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    return FileWrapper(file, CHUNK_BYTES_MAX if is_stored else block_size)


def send_by_kernel(exchange: Exchange, wrapper: FileWrapper) -> bool:
    """Send the file from its position on, and move that. Return False if it must be read instead.

    A file that fits into one chunk is read, because that frees the worker at once.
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
    except (OSError, ValueError):
        return False
    file.seek(start + size_bytes)
    with exchange.lock:
        exchange.write_file(start, size_bytes)
    return True


def _plain_file(source: Any) -> Any:
    """Return the file whose unchanged bytes ``source.read`` gives, or None. A descriptor alone
    proves nothing: ``gzip.open`` has that of the compressed file."""
    read = getattr(source, "read", None)
    file: Any = getattr(read, "__self__", None)
    raw = file.raw if type(file) in (io.BufferedReader, io.BufferedRandom) else file
    is_plain = type(raw) is io.FileIO and isinstance(read, type(len)) and read.__name__ == "read"
    return file if is_plain and not raw.closed and raw.readable() else None
