"""Receive the body of an HTTP request within its limits. A large body for a web application goes
into a temporary file, and any other body into memory."""

from io import BytesIO
from typing import Protocol

from balancer.system.text.advice import WhereToSet
from balancer.system.text.units import format_size_bytes
from balancer.web.access import WarningLog
from balancer.web.gateway.http_response import RETRY_SOON, Refusal
from balancer.web.gateway.large_bodies.temporary_files import BodyFile, TemporaryFiles
from balancer.web.http_exchange import HttpExchange

SMALL_BYTES_MAX = 64 * 1024
"""The largest body that counts as small. A small body stays in memory, and is accepted however much
memory the bodies of other requests take."""


class BodyLimits(Protocol):
    max_body_bytes: int
    queue_limit_bytes: int
    where_to_set: WhereToSet


def check_size(size_bytes: int, limits: BodyLimits) -> None:
    """Raise Refusal if a body is above its limit."""
    if size_bytes > limits.max_body_bytes:
        raise Refusal(413, _too_large_text(limits), "too_large")


def log_if_too_large(warnings: WarningLog, status: int, limits: BodyLimits) -> None:
    """Log a warning if ``status`` is 413 (body too large), whether it comes from the gateway or
    from the balancer. The operator needs to know, because only the operator can raise the limit."""
    if status == 413:
        warnings.warn("a request got a 413", _too_large_text(limits))


def _too_large_text(limits: BodyLimits) -> str:
    limit, option = format_size_bytes(limits.max_body_bytes), limits.where_to_set("max_body")
    return f"the body is above {limit}: send less, or start the cluster with a higher {option}"


class BodyMemory:
    """Receives the bodies of open requests, and counts the bytes that the large ones occupy."""

    def __init__(self, limits: BodyLimits) -> None:
        self.used_bytes = 0
        self._limits = limits
        self._reserved_bytes: dict[HttpExchange, int] = {}

    async def read(self, exchange: HttpExchange) -> bytes:
        """Receive the request's whole body into memory. Its bytes count as used from their arrival
        until ``release``. Raise Refusal if the body is too large, or if all bodies together are."""
        check_size(int(exchange.headers.get(b"content-length", 0)), self._limits)
        if exchange.is_received:
            self.reserve(exchange, len(exchange.unread))
            return bytes(await exchange.receive())
        body = BytesIO()  # unlike a bytearray, it gives its content as bytes without a copy

        def add(part: bytes | bytearray) -> None:
            self.reserve(exchange, body.tell() + len(part))
            body.write(part)

        await exchange.receive_all(add)
        return body.getvalue()

    def reserve(self, exchange: HttpExchange, size_bytes: int) -> None:
        """Count the request's body as having at least ``size_bytes``. Raise Refusal if the body is
        too large, or if all bodies together would be."""
        check_size(size_bytes, self._limits)
        if size_bytes <= SMALL_BYTES_MAX:
            return
        own_bytes = self._reserved_bytes.get(exchange, 0)
        limit_bytes = self._limits.queue_limit_bytes
        more_bytes = max(0, size_bytes - own_bytes)
        if self.used_bytes > own_bytes and self.used_bytes + more_bytes > limit_bytes:
            limit = format_size_bytes(limit_bytes)
            option = self._limits.where_to_set("queue_limit_bytes")
            error = (
                f"the bodies of open requests have reached their total limit of {limit}: try "
                f"again, or raise {option}"
            )
            raise Refusal(503, error, "queue_full", headers=RETRY_SOON)
        self.used_bytes += more_bytes
        self._reserved_bytes[exchange] = own_bytes + more_bytes

    def release(self, exchange: HttpExchange) -> None:
        self.used_bytes -= self._reserved_bytes.pop(exchange, 0)


async def read_upload(
    exchange: HttpExchange, limits: BodyLimits, files: TemporaryFiles
) -> bytearray | BodyFile:
    """Receive the request's whole body. Return a small body as bytes, and a large one as a
    temporary file, which the caller must close. Raise Refusal if the body is too large, and NoRoom
    if it cannot be written to a file."""
    check_size(int(exchange.headers.get(b"content-length", 0)), limits)
    body = bytearray()
    while len(body) <= SMALL_BYTES_MAX:
        if exchange.is_received and not exchange.unread:
            return body
        body += await exchange.receive()
        check_size(len(body), limits)
    file = BodyFile(files)
    try:
        while body:
            check_size(file.size_bytes + len(body), limits)
            await file.append(memoryview(body))
            del body  # free the memory now, because the next part may take long to arrive
            body = await exchange.receive()
    except BaseException:
        file.close()
        raise
    return file
