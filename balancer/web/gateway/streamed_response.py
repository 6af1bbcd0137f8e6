"""Stream a result to an HTTP client, as server-sent events or as lines of JSON."""

from functools import lru_cache
from typing import NamedTuple

from starlette.datastructures import Headers
from starlette.types import Send

from balancer.client.streams import CHUNK, END, ONE
from balancer.web.gateway import own_errors
from balancer.web.gateway.connection_pool import GatewayStream
from balancer.web.gateway.http_request import read_qualities
from balancer.web.gateway.http_response import (
    NOT_JSON,
    encode_json,
    error_fields,
    not_json_reply,
    reply_headers,
)
from balancer.wire.reply import Reply


class ChunkFormat(NamedTuple):
    """A format for streamed HTTP responses: server-sent events, or lines of JSON."""

    media_type: str
    chunk: bytes
    """The template of a chunk; one line of JSON replaces ``%b``."""
    error: bytes
    """The template of the error that ends a stream."""
    parameters: str = ""
    """What follows the media type in the header Content-Type."""


# Without a charset, some clients read a text/… type as Latin-1.
EVENTS = ChunkFormat(
    "text/event-stream", b"data: %b\n\n", b"event: error\ndata: %b\n\n", "; charset=utf-8"
)
LINES = ChunkFormat("application/x-ndjson", b"%b\n", b"%b\n")
CHUNK_FORMATS = (EVENTS, LINES)


@lru_cache(maxsize=32)
def accepted_format(accept: bytes) -> ChunkFormat | None:
    """Return the streaming format that an Accept header prefers, or None if it accepts none."""
    qualities = read_qualities(accept)
    best = max(CHUNK_FORMATS, key=lambda one: qualities.get(one.media_type, 0))
    return best if qualities.get(best.media_type) else None


class StreamedResponse:
    """The response for one stream. It has the status 200, because the status is sent before it is
    known how the stream ends. An error after that is the last chunk."""

    def __init__(self, stream: GatewayStream, format: ChunkFormat) -> None:
        """Prepare an HTTP response that sends each chunk of the stream."""
        self._stream = stream
        self._format = format
        self._headers: dict[str, str] = {}
        self._chunks = 0
        self._has_more = False
        self._unsent = b""

    def begin(self, first: Reply) -> Reply | None:
        """Take the worker's first reply. Return None if streaming can start, else the error."""
        self._headers = reply_headers(first)
        self._has_more = first.status == CHUNK
        return self._encode(first)

    async def send_all(self, send: Send) -> None:
        """Send the head and the chunks, as fast as the client reads them."""
        await send(self._start())
        await self._send_unsent(send)
        while self._has_more:
            reply = await self._stream.next_reply()
            error = self._encode(reply)
            self._has_more = reply.status == CHUNK and error is None
            if error is not None:
                if error.reason == "not_json":  # the balancer counts a stream's other errors
                    own_errors.count(error.status)
                # The error may be only that of the next chunk, but others have come before.
                fields = {**error_fields(error), "may_have_run": True, "pieces": self._chunks}
                self._unsent = self._format.error % encode_json(fields)
            await self._send_unsent(send)
        await send({"type": "http.response.body"})

    def _start(self) -> dict[str, object]:
        headers = {
            **self._headers,
            "Content-Type": self._format.media_type + self._format.parameters,
            "X-Accel-Buffering": "no",  # NGINX would collect the chunks
        }
        return {"type": "http.response.start", "status": 200, "headers": Headers(headers).raw}

    async def _send_unsent(self, send: Send) -> None:
        """Send the pending chunk to the HTTP client. Wait while the client has too much unread."""
        chunk = self._unsent
        self._unsent = b""
        await send({"type": "http.response.body", "body": chunk, "more_body": True})

    def _encode(self, reply: Reply) -> Reply | None:
        """Encode the reply's chunk for sending. Return an error reply if the stream has failed."""
        if reply.status == END:
            return None
        if reply.status not in (ONE, CHUNK):
            return reply
        try:
            self._unsent = self._format.chunk % encode_json(reply.body)
        except NOT_JSON as error:
            return not_json_reply(reply, error)
        self._chunks += 1
        return None
