"""Pack a large request for a function. ``pack_value`` would copy it twice."""

from io import BytesIO
from typing import Any, cast

from balancer.values.payloads import pack_typed
from balancer.values.registry import NOT_PLAIN
from balancer.wire.worker_messages import Packer


def pack_large(payload: Any) -> bytes:
    """Pack a value with one copy, or the bytes of a ``BytesIO`` in its own memory."""
    if isinstance(payload, BytesIO):
        head = b"\xc6" + payload.seek(0, 2).to_bytes(4, "big")  # msgpack's "bin 32"
        payload.write(head)  # makes room
        with payload.getbuffer() as view:
            view[len(head) :] = view[: -len(head)]
            view[: len(head)] = head
        return payload.getvalue()
    packer = Packer(autoreset=False)
    try:
        packer.pack(payload)
    except NOT_PLAIN:
        return pack_typed(payload)
    return cast(bytes, packer.getbuffer())  # a connection needs only its size and its buffer
