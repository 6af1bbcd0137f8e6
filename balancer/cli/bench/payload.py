"""Create the payload from JSON, a file or a size. It is packed once and used for all requests."""

import json
import os
from typing import Any

from balancer.config.value_types import SIZE
from balancer.text.printable_text import excerpt, quoted
from balancer.text.units import format_size_bytes, parse_size_bytes
from balancer.wire.client_request import encode_payload

REQUEST_DEFAULT = "hello"
PIPE_BYTES_MAX = 128 << 20


def from_json(text: str) -> bytes:
    """Return the packed value of ``--request``. The text of a ValueError names the fix."""
    try:
        value = json.loads(text)
    except (ValueError, RecursionError) as error:
        fix = f"a text is written '{excerpt(json.dumps(text))}'"
        raise ValueError(f"{quoted(text)} is not JSON ({error}); {fix}") from error
    return _packed(value, text)


def from_file_or_size(text: str) -> bytes:
    """Return the packed value of ``--payload``. The text of a ValueError names the fix."""
    if _is_size(text):
        return _packed(bytes(SIZE.read(text)), text)
    try:
        content = _read(text)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        problem = f"{quoted(text)} is neither a size like 10KiB nor a readable file: {why}"
        raise ValueError(problem) from error
    if not text.endswith(".json"):
        return _packed(content, text)
    try:
        return _packed(json.loads(content), text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the content of {text} is not JSON: {error}") from error


def default_payload() -> bytes:
    return _packed(REQUEST_DEFAULT, REQUEST_DEFAULT)


def _read(path: str) -> bytes:
    """Return the content of a file. A pipe or a device has a limit, because it may never end."""
    with open(path, "rb") as file:
        content = file.read(-1 if os.path.isfile(path) else PIPE_BYTES_MAX)
        if file.read(1):
            raise ValueError(f"it is above {format_size_bytes(PIPE_BYTES_MAX)}; use a regular file")
    return content


def _is_size(text: str) -> bool:
    try:
        parse_size_bytes(text)
    except ValueError:
        return False
    return True


def _packed(value: Any, text: str) -> bytes:
    try:
        return encode_payload(value)
    except (TypeError, ValueError, OverflowError) as error:
        raise ValueError(f"msgpack cannot carry {quoted(text)}: {error}") from error
