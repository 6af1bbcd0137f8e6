"""Responses in JSON, and the errors that the gateway itself answers."""

import base64
import json
from collections.abc import Mapping
from typing import Any

from starlette.responses import Response

NOT_JSON = (TypeError, ValueError, RecursionError)
"""What ``encode_json`` raises if the value has something that JSON lacks."""


class Refusal(Exception):
    """Ends a request with an error. ``str`` is its text."""

    def __init__(
        self,
        status: int,
        error: str,
        reason: str = "malformed",
        *,
        headers: Mapping[str, str] | None = None,
        **fields: Any,
    ) -> None:
        """``fields`` are added to the JSON object of the response."""
        super().__init__(error)
        self.status = status
        self.headers = headers
        self.body = {"error": error, "reason": reason, "may_have_run": False, **fields}

    def response(self) -> Response:
        return json_response(self.body, self.status, self.headers)


def json_response(
    value: Any, status: int = 200, headers: Mapping[str, str] | None = None
) -> Response:
    """Return one line of JSON. Raise one of NOT_JSON if the value has something that JSON lacks."""
    return Response(encode_json(value) + b"\n", status, headers, "application/json")


def encode_json(value: Any) -> bytes:
    """Return the value as JSON without line ends, and with bytes as base64. Raise one of NOT_JSON
    if it has something else that JSON lacks."""
    text = _ENCODER.encode(value)
    if not text.isascii():
        for line_end in "\x85\u2028\u2029":  # clients that use str.splitlines end a piece there
            text = text.replace(line_end, f"\\u{ord(line_end):04x}")
    try:
        return text.encode()
    except UnicodeEncodeError:  # a lone surrogate, which JSON can only escape
        return _ASCII_ENCODER.encode(value).encode()


def _base64(value: Any) -> str:
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    raise TypeError(f"JSON has no {type(value).__name__}")


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, default=_base64)
_ASCII_ENCODER = json.JSONEncoder(allow_nan=False, default=_base64)
