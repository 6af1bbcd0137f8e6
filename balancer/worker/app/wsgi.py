"""Pass an HTTP request to a WSGI application (PEP 3333).

The application runs in the worker's main thread, as in gunicorn's sync workers. The adapters of
other packages run it in a pool of threads beside an event loop, which a worker does not need.
"""

import os
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from typing import Any
from urllib.parse import unquote_to_bytes
from wsgiref.types import WSGIApplication, WSGIEnvironment
from wsgiref.util import FileWrapper, is_hop_by_hop

from balancer.wire.http_messages import HttpRequest
from balancer.worker.app.exchange import CHUNK_BYTES_MAX, Exchange
from balancer.worker.app.request_body import body_bytes_of, open_body


class WsgiExchange(Exchange):
    """One call of a WSGI application."""

    def __init__(self, app: WSGIApplication, request: HttpRequest) -> None:
        super().__init__(request)
        self._written: list[bytes] = []
        self._is_head_sent = False
        self._result = app(environ_of(request), self._start_response)
        self._blocks: Iterator[bytes] | None = None

    def _start_response(
        self, status: str, headers: Iterable[tuple[str, str]], exc_info: Any = None
    ) -> Callable[[bytes], object]:
        if exc_info and (self._is_head_sent or self._written):
            raise exc_info[1].with_traceback(exc_info[2])
        if self.status and not exc_info:
            raise RuntimeError("start_response() was called twice")
        encoded = [
            (name.encode("latin-1"), value.strip(" \t").encode("latin-1"))
            for name, value in headers
            if not is_hop_by_hop(name)
        ]
        self._set_head(int(status.partition(" ")[0]), encoded)
        return self._written.append

    def read(self) -> bytes:
        written = self._written
        if is_last := type(self._result) is list:
            written += self._result
        else:
            is_last = not self._write_next_block()
        block = b"".join(written)
        written.clear()
        self._is_head_sent = True
        return self._counted(block, is_last=is_last)

    def _write_next_block(self) -> bool:
        """Take one block from the application. Return False if it has no more."""
        if self._blocks is None:
            self._blocks = iter(self._result)
        for block in self._blocks:
            if block:
                self._written.append(block)
            if self._written or self._is_head_sent:
                return True
        return False

    def close(self) -> None:
        try:
            if hasattr(self._result, "close"):
                self._result.close()
        except Exception as error:
            self.log_late_error(error)


def environ_of(request: HttpRequest) -> WSGIEnvironment:
    """Return the WSGI variables of a request."""
    client, server = request["client"] or ("", 0), request["server"] or ("localhost", 0)
    raw_path, query = request["raw_path"].decode("latin-1"), request["query_string"]
    path = unquote_to_bytes(request["raw_path"]).decode("latin-1") if "%" in raw_path else raw_path
    if _SCRIPT_NAME and f"{path}/".startswith(f"{_SCRIPT_NAME}/"):
        path = path.removeprefix(_SCRIPT_NAME)
    environ: WSGIEnvironment = {
        **_CONSTANT,
        "REQUEST_METHOD": request["method"],
        "PATH_INFO": path,
        "QUERY_STRING": query.decode("latin-1"),
        "RAW_URI": f"{raw_path}?{query.decode('latin-1')}" if query else raw_path,
        "SERVER_PROTOCOL": f"HTTP/{request['http_version']}",
        "SERVER_NAME": server[0],
        "SERVER_PORT": str(server[1]),
        "REMOTE_ADDR": client[0],
        "REMOTE_PORT": str(client[1]),
        "wsgi.url_scheme": request["scheme"],
        "wsgi.input": open_body(request),
        "wsgi.errors": sys.stderr,
    }
    for name, value in request["headers"]:
        if key := _variable_of(name):
            text = value.decode("latin-1")
            if key in environ:
                text = f"{environ[key]}{'; ' if key == 'HTTP_COOKIE' else ','}{text}"
            environ[key] = text
    if environ.pop("HTTP_TRANSFER_ENCODING", None):  # Django reads only a body of known length
        environ["CONTENT_LENGTH"] = str(body_bytes_of(request))
    return environ


@lru_cache(maxsize=256)
def _variable_of(header: bytes) -> str:
    """Return the variable for a header; nothing for one with an underscore, because it could pose
    as a header with a hyphen that a proxy has checked."""
    name = header.decode("latin-1").upper().replace("-", "_")
    if b"_" in header:
        return ""
    return name if name in ("CONTENT_TYPE", "CONTENT_LENGTH") else f"HTTP_{name}"


def _file_wrapper(file: Any, block_size: int = 0) -> FileWrapper:
    """Read a file in large blocks, because each block passes through the balancer."""
    return FileWrapper(file, CHUNK_BYTES_MAX)


_SCRIPT_NAME = os.environ.get("SCRIPT_NAME", "").rstrip("/")
_CONSTANT = {
    "SCRIPT_NAME": _SCRIPT_NAME,
    "SERVER_SOFTWARE": "failover-cluster",
    "wsgi.version": (1, 0),
    "wsgi.multithread": False,
    "wsgi.multiprocess": True,
    "wsgi.run_once": False,
    "wsgi.input_terminated": True,
    "wsgi.file_wrapper": _file_wrapper,
}
