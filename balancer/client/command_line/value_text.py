"""Write any value as one line of JSON, or as text for a person."""

import base64
import codecs
import io
import json
import math
import sys
from typing import Any

from balancer.protocol.values.payloads import pack_plain, unpack_value
from balancer.protocol.values.unsendable import Unsendable
from balancer.system.text.printable_text import printable_block


def accept_any_text() -> None:
    """Set the standard streams to tolerate bytes and characters that their encoding lacks."""
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        assert isinstance(stream, io.TextIOWrapper)
        stream.reconfigure(errors="surrogateescape" if stream is sys.stdin else "backslashreplace")


def body_text(body: Any) -> str:
    """Return the text to print for a result: a str as it is, any other value as JSON. The control
    characters of a str are escaped only for a terminal."""
    if isinstance(body, str) and not sys.stdout.isatty():
        return body
    return printable_block(body if isinstance(body, str) else _json(body, (", ", ": ")))


def json_text(value: Any) -> str:
    """Return one line of JSON. Bytes are written as base64, dates and the like in their plain
    form, and other values that JSON lacks, such as NaN, as their repr."""
    return printable_block(_json(value, (",", ":")))


def _json(value: Any, separators: tuple[str, str]) -> str:
    try:
        # JSON is UTF-8. In any other encoding only its ASCII form is valid.
        is_unicode = codecs.lookup(sys.stdout.encoding).name.startswith("utf")
        return json.dumps(_plain(value), ensure_ascii=not is_unicode, separators=separators)
    except RecursionError:
        return '"(nested too deeply to be printed)"'


def _plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {_plain_key(key): _plain(item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return [_plain(item) for item in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return repr(value)  # JSON has no such number
    if value is None or isinstance(value, str | int | float):
        return value
    try:
        plain = unpack_value(pack_plain(value))
    except Unsendable:
        return repr(value)
    return repr(value) if type(plain) is type(value) else _plain(plain)


def _plain_key(key: Any) -> str | int | float | None:
    plain = _plain(key)
    return repr(plain) if isinstance(plain, list) else plain
