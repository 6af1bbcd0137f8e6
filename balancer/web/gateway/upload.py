"""Split a multipart form (RFC 7578) into its parts.

The standard library reads the headers. Its parser for whole messages goes through the content line
by line, which would hold up all other requests during a large upload.
"""

import asyncio
import re
from dataclasses import dataclass
from email.message import Message
from email.parser import HeaderParser
from itertools import chain

from balancer.web.gateway.http_response import Refusal

BOUNDARY_CHARS_MAX = 256
PART_HEAD_BYTES_MAX = 8 * 1024
PARTS_MAX = 1000
_UNENCODED = ("binary", "8bit", "7bit")


@dataclass(frozen=True)
class Part:
    """One file or field of a form."""

    name: str | None
    filename: str | None
    media_type: str
    charset: str
    content: bytes


@dataclass(frozen=True)
class Form:
    """The parts of a form, in their order."""

    parts: list[Part]


async def read_form(body: bytearray, content_type: bytes) -> Form:
    """Return the parts of a form. Raise Refusal if it is damaged or has too many."""
    parts: list[Part] = []
    line = b"--" + re.escape(_boundary(content_type)) + rb"(--)?[ \t]*+(?:\r?\n|\Z)"
    first = re.match(line, body)  # only a preamble puts a line end before it
    start = None
    for found in chain([first] if first else [], re.finditer(b"\r\n" + line, body)):
        if start is not None:
            parts.append(_read_part(body, start, found.start()))
        if found[1]:
            return Form(parts)
        if len(parts) == PARTS_MAX:
            raise Refusal(400, f"the form has more than {PARTS_MAX} parts: send an archive")
        if parts:
            await asyncio.sleep(0)  # headers are slow to read, and other requests wait
        start = found.end()
    raise damaged("its closing boundary is missing")


def _boundary(content_type: bytes) -> bytes:
    header = Message()
    header["content-type"] = content_type.decode("latin-1")
    boundary = header.get_param("boundary")
    if not isinstance(boundary, str) or not 0 < len(boundary) <= BOUNDARY_CHARS_MAX:
        raise damaged("its Content-Type has no valid boundary")
    return boundary.encode("latin-1")


def _read_part(body: bytearray, start: int, end: int) -> Part:
    # A part without content may share its empty line with the boundary that follows.
    head_end = body.find(b"\r\n\r\n", start - 2, min(end + 2, start + PART_HEAD_BYTES_MAX))
    if head_end < 0:
        raise damaged(f"a part has no headers that end within {PART_HEAD_BYTES_MAX} bytes")
    head = HeaderParser().parsestr(body[start:head_end].decode(errors="replace"))
    if head.get("content-transfer-encoding", "binary").strip().lower() not in _UNENCODED:
        raise Refusal(415, "a part has a Content-Transfer-Encoding: send its bytes as they are")
    return Part(
        name=_parameter(head, "content-disposition", "name"),
        filename=_parameter(head, "content-disposition", "filename"),
        media_type=head.get_content_type(),
        charset=_parameter(head, "content-type", "charset") or "utf-8",
        content=bytes(memoryview(body)[head_end + 4 : end]),
    )


def _parameter(head: Message, header: str, name: str) -> str | None:
    try:
        value = head.get_param(name, header=header)
    except (TypeError, ValueError):  # as for both name* and name*0
        raise damaged(f"a part has an invalid {header}") from None
    if isinstance(value, tuple):  # name*=utf-8''…, with a character for each byte
        return value[2].encode("latin-1", "replace").decode(errors="replace")
    return value


def damaged(problem: str) -> Refusal:
    """Return the error for a form that breaks the rules of its format."""
    fix = "let your HTTP library write the form and its Content-Type"
    return Refusal(400, f"the body is not a valid multipart form: {problem}; {fix}")
