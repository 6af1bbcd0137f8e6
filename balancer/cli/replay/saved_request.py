"""A failed request, and the file in which ``replay --save`` keeps it.

Format 1 is the line ``failover-cluster request 1``, the SHA-256 of the rest in 32 bytes, and a
msgpack map with the fields of ``SavedRequest``. It has no environment, and no pickle.
"""

import os
import re
from collections.abc import ValuesView
from contextlib import suppress
from hashlib import sha256
from typing import NamedTuple

from balancer.config.config_error_and_checks import ConfigError
from balancer.protocol.bodies.http_call import FORM, read_http_call
from balancer.protocol.values.payloads import pack_plain, unpack_value
from balancer.protocol.wire.encoding import WireError, decode_payload
from balancer.protocol.wire.payloads import HTTP, flags_of

FORMAT = 1
_FIRST_LINE = re.compile(rb"failover-cluster request (\d{1,9})\n")
_TYPES = str, str | None, str | None, bool, bool, str, bytes
"""The type of each field."""


class SavedRequest(NamedTuple):
    request: str
    """Its name in the cluster's log."""
    handler: str | None
    """None if the cluster has not started the worker, and so does not know its code."""
    route: str | None
    is_stream: bool
    is_for_python: bool
    failure: str
    """What it has met: "crash", "timeout" or "exception"."""
    payload: bytes

    def to_bytes(self) -> bytes:
        fields = bytes(pack_plain(self._asdict()))
        return b"failover-cluster request %d\n%b%b" % (FORMAT, sha256(fields).digest(), fields)

    def upload(self) -> bytes:
        """Return the file that the request has brought. Raise ConfigError unless it has one."""
        files: list[object] = []
        with suppress(WireError):
            if flags_of(self.payload) != HTTP:
                files = [*_values_in(unpack_value(self.payload, is_request=True), depth=2)]
            elif (call := read_http_call(self.payload)).media_type == FORM:
                files = [part.content for part in call.form_parts() if part.is_bytes]
            else:
                files = [call.content()]
        found = [one for one in files if isinstance(one, bytes)]
        if len(found) != 1:
            raise ConfigError(f"the request has {len(found)} files, not one: leave out --upload")
        return found[0]


def _values_in(value: object, depth: int) -> list[object]:
    """Return the arguments in a payload, which may be a list that ends with a map of keywords."""
    parts = value.values() if isinstance(value, dict) else value
    if not (depth and isinstance(parts, list | ValuesView)):
        return [value]
    return [one for part in parts for one in _values_in(part, depth - 1)]


def read_file(path: str | int) -> SavedRequest:
    """Return the request in a file, or raise ConfigError or OSError."""
    with open(path, "rb") as file:
        if not (line := _FIRST_LINE.fullmatch(file.readline(100))):
            raise ConfigError(f"{path} is no saved request: name a file from 'replay ID --save'")
        if int(line[1]) > FORMAT:
            raise ConfigError(
                f"{path} has format {int(line[1])}, and this version of failover-cluster reads "
                f"only format {FORMAT}: upgrade failover-cluster"
            )
        checksum, packed = file.read(32), file.read()
    with suppress(WireError, TypeError):
        if sha256(packed).digest() == checksum:
            saved = SavedRequest(**decode_payload(packed))
            if all(map(isinstance, saved, _TYPES, strict=True)):
                return saved
    raise ConfigError(f"{path} is damaged: copy it again as a binary file, or save it again")


def write_file(path: str, data: bytes) -> None:
    """Write a new file that only its owner can read, or raise OSError."""
    with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        try:
            file.write(data)
            file.flush()
        except OSError:
            os.remove(path)
            raise
