"""Write any value as one line of JSON, or as text for a person."""

import base64
import codecs
import io
import json
import math
import sys
from collections.abc import Callable
from typing import Any

from balancer.protocol.values.payloads import pack_plain, unpack_value
from balancer.protocol.values.unsendable import Unsendable, refusal_of
from balancer.protocol.values.writer import PlainWriter
from balancer.system.text.printable_text import printable_block

type Instead = Callable[[Any, Unsendable], Any]
"""A function that returns what to write for a part without a plain form, or raises."""


class NoJsonForm(ValueError):
    """Raised for a result that cannot be written whole as JSON. Its text says so to the user."""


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


def result_json(result: Any) -> str:
    """Return a result as one line of JSON that UTF-8 can encode, or raise NoJsonForm. It differs
    from ``json_text`` in that no part is replaced by its repr, which may lack the data."""
    try:
        text = json.dumps(_plain(result, _refuse), ensure_ascii=False, separators=(",", ":"))
    except Exception as error:  # Making the plain form runs the user's code.
        cause = "it is nested too deeply" if isinstance(error, RecursionError) else error
        raise NoJsonForm(f"the call has run, but its result has no JSON form: {cause}") from None
    # The escape of a surrogate, as in a file name that is not UTF-8, is the same in JSON.
    return printable_block(text).encode(errors="backslashreplace").decode()


def _refuse(_: Any, error: Unsendable) -> Any:
    raise error


def _json(value: Any, separators: tuple[str, str]) -> str:
    try:
        # JSON is UTF-8. In any other encoding only its ASCII form is valid.
        is_unicode = codecs.lookup(sys.stdout.encoding).name.startswith("utf")
        plain = _plain(value, lambda part, _: repr(part))
        return json.dumps(plain, ensure_ascii=not is_unicode, separators=separators)
    except RecursionError:
        return '"(nested too deeply to be printed)"'


def _plain(value: Any, instead: Instead) -> Any:
    if isinstance(value, dict):
        return {_plain_key(key, instead): _plain(item, instead) for key, item in value.items()}
    if type(value) in (list, tuple):
        return [_plain(item, instead) for item in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return str(float(value))  # JSON has no such number
    if value is None or isinstance(value, str | int | float):
        return value
    try:
        return _plain(_converted(value), instead)
    except Unsendable as error:
        return instead(value, error)


def _converted(value: Any) -> Any:
    """Return what stands for a value of a type that JSON lacks, or raise Unsendable."""
    try:
        plain = unpack_value(pack_plain(value))
    except Unsendable:
        # JSON holds large ints and surrogates, which msgpack refuses. So convert only the outside.
        plain = PlainWriter().convert(value)
        if not isinstance(plain, list | dict | str):
            raise
    if type(plain) is type(value):
        raise refusal_of(value)
    return plain


def _plain_key(key: Any, instead: Instead) -> str | int | float | None:
    plain = _plain(key, instead)
    return json.dumps(plain, ensure_ascii=False) if isinstance(plain, list | dict) else plain
