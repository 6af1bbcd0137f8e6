"""An HTTP call of a function, as the gateway forwards it: unread, because only the worker that runs
it knows what the function takes.

It is a marked payload with the flag HTTP. In place of the msgpack, it has the Content-Type, a line
feed and the URL's query. In place of the memory, it has the body.
"""

import re
import struct
from collections.abc import Container
from functools import lru_cache
from typing import Any, NamedTuple
from urllib.parse import unquote_to_bytes

from balancer.protocol.bodies.json_text import decode_json, scan_json
from balancer.protocol.bodies.multipart import multipart_parts
from balancer.protocol.bodies.parts import PARTS_MAX, BadBody, Part, by_name
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.payloads import HEAD, HTTP, MARK, split, view_of

BINARY = "application/octet-stream"
FORM = "multipart/form-data"
URL_ENCODED = "application/x-www-form-urlencoded"
ESCAPES_MAX = 1_000_000
"""The most percent escapes that a form or a query may have. Decoding one is slow, and takes far
more memory than its three bytes."""
_BYTES_TYPES = re.compile(rf"{BINARY}|application/pdf|(image|audio|video)/(?!.*json).*")
_JSON_TYPES = re.compile(rf"|.*json.*|text/plain|{URL_ENCODED}")
"""The content types whose body is expected to be JSON. They include no type at all, and the types
that curl, urllib and fetch() send if the caller names none."""
_FIRST_FIELD = re.compile(rb'[^\s=&{\["\'][^=&\x00-\x1f]{0,1000}=')
"""How a URL-encoded form begins. Its content type alone does not tell, because curl also uses that
by default for files and for JSON, which may be malformed."""
_NOT_ARGUMENTS = ("_", "utm_")
"""How the names of query fields begin that callers add to avoid caches, or for statistics."""

FORM_CONTENT = sentinel("FORM_CONTENT")
"""The content of a call whose body is a form."""


class HttpCall(NamedTuple):
    """What a function gets of an HTTP request. The methods raise BadBody if it is invalid."""

    content_type: bytes
    query: bytes
    body: memoryview

    @property
    def media_type(self) -> str:
        return media_type_in(self.content_type)

    @property
    def is_empty(self) -> bool:
        """True if the call has no body. An empty file counts as a body."""
        return not self.body and bool(_JSON_TYPES.fullmatch(self.media_type))

    def content(self) -> Any:
        """Return the body as a JSON value or as the bytes of a file, or return FORM_CONTENT."""
        media_type = media_type_in(self.content_type)
        if _is_for_bytes(media_type):
            return bytes(self.body)
        if media_type == FORM and bytes(self.body[:2]) == b"--":
            return FORM_CONTENT
        # Clients send JSON under all kinds of content types, so try that first.
        try:
            return decode_json(self.body, "the body")
        except BadBody as error:
            if media_type == FORM or (media_type == URL_ENCODED and _FIRST_FIELD.match(self.body)):
                return FORM_CONTENT
            if not _JSON_TYPES.fullmatch(media_type):
                return bytes(self.body)
            if not self.body or "json" in media_type:
                raise
            fix = f"to send a file, set Content-Type to the file's type or to {BINARY}"
            raise BadBody(f"{error}; {fix}") from None

    def form_parts(self) -> list[Part]:
        if self.media_type == FORM:
            return multipart_parts(self.body, self.content_type)
        return _url_encoded_parts(bytes(self.body))

    def query_parts(self, names: Container[str] = ()) -> list[Part]:
        """Return the query's fields that are meant as arguments. Those with these names all are."""
        parts = _url_encoded_parts(self.query)
        return [p for p in parts if p.name in names or not p.name.startswith(_NOT_ARGUMENTS)]

    def plain_form(self) -> Any:
        """Return a form for a worker that cannot read it: its sole file, or else a map of strings
        and bytes, with a list for each name that is repeated."""
        parts = self.form_parts()
        if len(parts) == 1 and parts[0].has_file:
            return parts[0].content
        fields = {}
        for name, group in by_name(parts).items():
            values = [part.content if part.is_bytes else part.text() for part in group]
            fields[name] = values if len(values) > 1 else values[0]
        return fields


def head_of(content_type: bytes, query: bytes, body_bytes: int) -> bytes:
    """Return the start of the payload, which the body follows."""
    fields = b"%b\n%b" % (content_type, query)
    return HEAD.pack(MARK, HTTP, len(fields), body_bytes) + fields


def usual_content(payload: bytes, default: Any) -> Any:
    """Return the content of the usual call, which is JSON without a query, or else the default.
    Through ``HttpCall``, a small request would take a worker half as long again."""
    try:
        start = HEAD.size + HEAD.unpack_from(payload)[2]
        if _is_json_without_query(payload[HEAD.size : start]):
            text = payload[start:].decode()
            value, end = scan_json(text, 0)
            if not text[end:].strip("\r\n") and "\\ud" not in text and "\\uD" not in text:
                return value
    except struct.error, ValueError, StopIteration, RecursionError:
        pass  # ``HttpCall`` reads the call again, and tells what is wrong with it
    return default


@lru_cache(maxsize=32)
def _is_json_without_query(fields: bytes) -> bool:
    content_type, _, query = fields.partition(b"\n")
    return not query and bool(_JSON_TYPES.fullmatch(media_type_in(content_type)))


def read_http_call(payload: Blob) -> HttpCall:
    """Return the call in a payload with the flag HTTP, or raise WireError."""
    fields, body = split(view_of(payload))
    content_type, _, query = bytes(fields).partition(b"\n")
    return HttpCall(content_type, query, body)


@lru_cache(maxsize=32)
def media_type_in(value: bytes) -> str:
    return value.partition(b";")[0].strip().lower().decode("latin-1")


_is_for_bytes = lru_cache(maxsize=32)(_BYTES_TYPES.fullmatch)


def _url_encoded_parts(text: bytes) -> list[Part]:
    if text.count(b"&") >= PARTS_MAX or text.count(b"%") > ESCAPES_MAX:
        limit = f"{PARTS_MAX} fields and {ESCAPES_MAX} percent escapes"
        raise BadBody(f"a form or a query may have at most {limit}: send JSON instead")
    fields = filter(None, text.replace(b"+", b" ").split(b"&"))
    return [
        Part(name.decode(errors="replace"), value)
        for name, _, value in (map(unquote_to_bytes, one.partition(b"=")) for one in fields)
    ]
