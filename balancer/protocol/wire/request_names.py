"""Build and parse the name of a request, which identifies it in logs and traces, and which a
handler can read with ``current()``.

A name such as ``3fa9c1-17`` is the id of the balancer process (``boot``) and the request's number.
If the caller has given the request an id of its own, that follows: ``3fa9c1-17@order-4711``.
"""

import re

CALLER_ID_CHARACTERS_MAX = 128
_SEPARATOR = "@"
# urllib.parse could do the percent-encoding, but would add 4 ms to the start of each worker.
_UNSAFE, _ESCAPED = rb"[^\w.=+:-]", rb"%([0-9A-F]{2})"


def suffix_for(caller_id: str) -> str:
    """Return the end of a request's name for this caller's id: "@" and the id, percent-encoded so
    that it is safe in a log line and in a file name. The encoded id is cut to
    CALLER_ID_CHARACTERS_MAX."""
    text = caller_id[:CALLER_ID_CHARACTERS_MAX].encode(errors="replace")
    escaped = re.sub(_UNSAFE, lambda found: b"%%%02X" % ord(found[0]), text)
    return _SEPARATOR + escaped[:CALLER_ID_CHARACTERS_MAX].decode()


def caller_id_in(name: str) -> str | None:
    """Return the id that the caller gave the request of this name, or None."""
    escaped = name.partition(_SEPARATOR)[2].encode()
    text = re.sub(_ESCAPED, lambda found: bytes.fromhex(found[1].decode()), escaped)
    return text.decode(errors="replace") or None


def is_called(name: str, text: str) -> bool:
    """Return True if ``text`` refers to the request with this name: it is the whole name, the part
    before the "@", or the caller's id in it."""
    own, separator, callers = name.partition(_SEPARATOR)
    return text in (name, own) or (bool(separator) and suffix_for(text) == separator + callers)


def number_in(name: str | None, boot: str) -> int | None:
    """Return the request's number from its name. Return None if the name was not given by the
    balancer process whose id is ``boot``."""
    found = re.fullmatch(r"([0-9a-f]*)-([0-9]{1,18})(@.*)?", name or "")
    return int(found[2]) if found and found[1] == boot else None
