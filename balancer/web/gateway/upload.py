"""Take the only file out of a multipart form (RFC 7578).

The standard library reads the headers. Its parser for whole messages goes through the content line
by line, which would hold up all other requests during a large upload.
"""

import re
from email.message import Message
from email.parser import BytesHeaderParser
from itertools import islice

from balancer.web.gateway.http_response import USE_AN_APP, Refusal

BOUNDARY_CHARS_MAX = 256
PART_HEAD_BYTES_MAX = 8 * 1024
_UNENCODED = ("binary", "8bit", "7bit")


def only_file(body: bytearray, content_type: bytes) -> bytes:
    """Return the content of the form's file. Raise Refusal if the form has anything else."""
    start, end = _only_part(body, _boundary(content_type))
    # A part without content may share its empty line with the boundary that follows.
    head_end = body.find(b"\r\n\r\n", start - 2, min(end + 2, start + PART_HEAD_BYTES_MAX))
    if head_end < 0:
        raise _damaged(f"its part has no headers that end within {PART_HEAD_BYTES_MAX} bytes")
    head = BytesHeaderParser().parsebytes(body[start:head_end])
    content = bytes(memoryview(body)[head_end + 4 : end])
    if not _is_file(head, content):
        raise _not_one_file("no file")
    if str(head.get("content-transfer-encoding", "binary")).strip().lower() not in _UNENCODED:
        raise Refusal(415, "the file has a Content-Transfer-Encoding: send its bytes as they are")
    return content


def _boundary(content_type: bytes) -> bytes:
    header = Message()
    header["content-type"] = content_type.decode("latin-1")
    boundary = header.get_param("boundary")
    if not isinstance(boundary, str) or not 0 < len(boundary) <= BOUNDARY_CHARS_MAX:
        raise _damaged("its Content-Type has no valid boundary")
    return boundary.encode("latin-1")


def _only_part(body: bytearray, boundary: bytes) -> tuple[int, int]:
    """Return where the part of a form starts and ends. Raise Refusal unless there is just one."""
    line = b"--" + re.escape(boundary) + rb"(--)?[ \t]*+(?:\r?\n|\Z)"
    first = re.match(line, body)  # only a preamble puts a line end before it
    later = re.finditer(b"\r\n" + line, body)
    lines = [first, *islice(later, 1)] if first else [*islice(later, 2)]
    if lines and lines[0][1]:
        raise _not_one_file("no file")
    if len(lines) < 2:
        raise _damaged("its closing boundary is missing")
    if not lines[1][1]:
        raise _not_one_file("several parts")
    return lines[0].end(), lines[1].start()


def _is_file(head: Message, content: bytes) -> bool:
    name = head.get_param("filename", header="content-disposition")
    if name is None:  # some clients send a buffer with its type, but without a name
        return head.get_content_maintype() != "text"
    return bool(name or content)  # a browser sends neither if no file was chosen


def _not_one_file(found: str) -> Refusal:
    fix = f"send one file alone, as with curl -F file=@FILE; {USE_AN_APP}"
    return Refusal(400, f"the form has {found}: {fix}")


def _damaged(problem: str) -> Refusal:
    fix = "let your HTTP library write the form and its Content-Type"
    return Refusal(400, f"the body is not a valid multipart form: {problem}; {fix}")
