"""Bundles: several chunks of a stream in one message.

A bundle is a marked payload with the flag CHUNK, whose value is the list of the chunks' payloads.
The balancer passes it on like a single chunk. Only a client that asks for bundles gets them.
"""

from collections import deque

import msgpack

from balancer.protocol.wire.encoding import WireError, decode_payload
from balancer.protocol.wire.payloads import CHUNK, HEAD, MARK, split

_LENGTH_BYTES_MAX = 5
"""The most bytes that msgpack puts before a list or a ``bytes`` value."""


class Bundle(list[bytes]):
    """The payloads of a bundle's chunks."""


def take(chunks: deque[bytes], size_bytes_max: int) -> list[bytes]:
    """Remove and return the oldest chunk, and as many more as fit into a bundle of this size."""
    taken = [chunks.popleft()]
    room_bytes = size_bytes_max - HEAD.size - 2 * _LENGTH_BYTES_MAX - len(taken[0])
    while chunks and (room_bytes := room_bytes - _LENGTH_BYTES_MAX - len(chunks[0])) >= 0:
        taken.append(chunks.popleft())
    return taken


def encode(chunks: list[bytes]) -> bytes:
    """Return the bundle of these chunks. A single chunk may be large, and is returned as it is."""
    if len(chunks) == 1:
        return chunks[0]
    packed: bytes = msgpack.packb(chunks)
    return HEAD.pack(MARK, CHUNK, len(packed), 0) + packed


def decode(payload: memoryview) -> Bundle:
    """Decode a bundle, or raise WireError."""
    chunks = decode_payload(split(payload)[0])
    if type(chunks) is not list or {*map(type, chunks)} != {bytes}:
        raise WireError("a bundle must be a list of payloads")
    return Bundle(chunks)
