"""Pack and unpack msgpack values, and check header fields."""

import math
import reprlib
from collections.abc import Mapping
from typing import Any, Protocol

import msgpack

from balancer.protocol.wire.size_limits import HEADER_BYTES_MAX
from balancer.protocol.wire.value_paths import find_problem
from balancer.system.text.error_words import NOT_MSGPACK

LARGE_BYTES = 64 * 1024
"""The size from which a frame counts as large. For a large frame, avoiding a copy saves more time
than it costs."""


class Large(Protocol):
    """A large frame that is left in its receive buffer, because copying it would cost more."""

    @property
    def buffer(self) -> memoryview: ...

    def __len__(self) -> int: ...


Blob = bytes | Large
"""The content of a frame that has not been decoded: bytes, or a large frame in its buffer."""


class WireError(ValueError):
    """A peer sent an invalid message. The text tells what is wrong."""


unpack = msgpack.unpackb


def decode_payload(payload: Blob | memoryview) -> Any:
    """Decode the msgpack payload of a request or a result, or raise WireError. Map keys may have
    any hashable type. An array that is a key becomes a tuple."""
    try:
        return unpack(payload, strict_map_key=False)
    except Exception as error:
        if type(error) is TypeError:  # a map has an array as a key, and a list is not hashable
            return _decode_array_keys(payload)
        if _can_read(payload):
            # The payload is valid, so the error came from elsewhere: a signal handler raised it
            # while we were unpacking.
            raise
        raise unreadable(error, payload) from error


def _can_read(payload: Blob | memoryview) -> bool:
    try:
        unpack(payload, strict_map_key=False)
    except Exception:
        return False
    return True


def _decode_array_keys(payload: Blob | memoryview) -> Any:
    """Decode a payload whose maps have arrays as keys, turning those keys into tuples. This is
    slower than a plain ``unpack``."""
    try:
        return unpack(payload, strict_map_key=False, object_pairs_hook=_to_map)
    except WireError:
        raise
    except Exception as error:
        raise unreadable(error, payload) from error


def _to_map(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    return {_to_key(key): value for key, value in pairs}


def _to_key(key: Any) -> Any:
    """Make a decoded value usable as a dict key: lists become tuples, maps raise WireError."""
    if type(key) is list:
        return tuple([_to_key(part) for part in key])
    if type(key) is dict:
        raise WireError(f"a map cannot be a key of another map: {reprlib.repr(key)}")
    return key


def unreadable(error: Exception, payload: Blob | memoryview) -> WireError:
    """Return the WireError that explains why msgpack could not decode this payload."""
    if isinstance(error, UnicodeDecodeError):
        try:
            return WireError(find_problem(_decode_any_text(payload), _text_problem) or _NOT_UTF_8)
        except ValueError, TypeError, RecursionError:
            # The payload has other faults besides invalid UTF-8, so use the general message.
            pass
    if isinstance(error, msgpack.StackError | RecursionError):
        return WireError("the value is nested too deeply; send a flat list")
    return WireError(NOT_MSGPACK)


_NOT_UTF_8 = "a string is not UTF-8; send such data as bytes"


def _decode_any_text(payload: Blob | memoryview) -> Any:
    return unpack(
        payload, strict_map_key=False, object_pairs_hook=_to_map, unicode_errors="surrogateescape"
    )


def _text_problem(part: Any, is_key: bool) -> str:
    return _NOT_UTF_8 if type(part) is str and type(_bad_text_as_bytes(part)) is bytes else ""


def _bad_text_as_bytes(value: Any) -> Any:
    if type(value) is dict:
        return {_bad_text_as_bytes(key): _bad_text_as_bytes(item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)([_bad_text_as_bytes(item) for item in value])
    if type(value) is str:
        try:
            value.encode()
        except UnicodeEncodeError:
            return value.encode(errors="surrogateescape")
    return value


def decode_result(payload: memoryview) -> Any:
    """Decode a worker's result like ``decode_payload``, but return strings that are not UTF-8 as
    bytes. Older msgpack libraries pack bytes as strings."""
    try:
        return decode_payload(payload)
    except WireError as error:
        try:
            return _bad_text_as_bytes(_decode_any_text(payload))
        except ValueError, TypeError, RecursionError:
            raise error from None


def decode_map_except(name: str, frame: bytes) -> dict[Any, Any]:
    """Decode a msgpack map, but leave the named field undecoded, as a memoryview. Raise WireError
    if the rest is invalid."""
    unpacker = msgpack.Unpacker(max_buffer_size=max(1, len(frame)))
    unpacker.feed(frame)
    fields: dict[Any, Any] = {}
    try:
        for _ in range(unpacker.read_map_header()):
            key = unpacker.unpack()
            if key == name:
                start = unpacker.tell()
                unpacker.skip()
                fields[key] = memoryview(frame)[start : unpacker.tell()]
            else:
                fields[key] = unpacker.unpack()
    except (ValueError, TypeError, OverflowError, msgpack.UnpackException) as error:
        raise unreadable(error, frame) from error
    if unpacker.tell() != len(frame):
        raise WireError("not msgpack: there is extra data after the first value")
    return fields


def _decode_with_undefined(frame: Blob) -> Any:
    """Decode a header that may contain JavaScript's ``undefined``, which the JavaScript library
    msgpackr writes as an extension type. A map entry with this value is removed, and an array item
    becomes None. This is too slow to use for every header."""
    undefined = object()

    def read_extension(code: int, data: bytes) -> object:
        if (code, data) != (0, b"\0"):
            raise WireError("a header must not contain a msgpack extension type")
        return undefined

    return msgpack.unpackb(
        frame,
        max_ext_len=1,
        ext_hook=read_extension,
        object_hook=lambda fields: {
            key: one for key, one in fields.items() if one is not undefined
        },
        list_hook=lambda items: [None if one is undefined else one for one in items],
    )


def decode_map(frame: Blob, bytes_max: int = HEADER_BYTES_MAX) -> dict[str, Any]:
    """Decode a message header, which is a msgpack map, or raise WireError."""
    if len(frame) > bytes_max:
        raise WireError(f"it has {len(frame)} bytes, but the limit is {bytes_max} bytes")
    try:
        try:
            fields = msgpack.unpackb(frame, max_ext_len=0)
        except ValueError:
            fields = _decode_with_undefined(frame)
    # Catch everything, because invalid input raises many types: ValueError, StackError,
    # UnicodeDecodeError, TypeError, OverflowError and more.
    except Exception as error:
        raise WireError("not msgpack") from error
    if type(fields) is not dict:
        raise WireError("not a msgpack map")
    return fields


def map_or_empty(frame: Blob, bytes_max: int = HEADER_BYTES_MAX) -> dict[str, Any]:
    """Decode a message header as ``decode_map`` does, but return no fields if it is invalid."""
    try:
        return decode_map(frame, bytes_max)
    except WireError:
        return {}


def read_field(fields: Mapping[str, Any], name: str, kind: type, default: Any) -> Any:
    """Return a header field, or the default if it is unset. Raise WireError for a wrong type."""
    value = fields.get(name)
    if value is None:
        return default
    if type(value) is not kind:  # isinstance would accept True as an int
        raise WireError(f"{name} must be of type {kind.__name__}")
    return value


def read_duration_s(fields: Mapping[str, Any], name: str) -> float | None:
    """Return a header field that holds milliseconds as seconds, or None if it is unset."""
    return to_duration_s(fields.get(name), name)


def to_duration_s(value: Any, name: str) -> float | None:
    """Convert milliseconds to seconds, and nil to None. For anything else, raise a WireError that
    contains the name of the field."""
    if (type(value) is int or (type(value) is float and math.isfinite(value))) and value >= 0:
        return value / 1000
    if value is None:
        return None
    raise WireError(f"{name} must be a number of milliseconds, 0 or more")
