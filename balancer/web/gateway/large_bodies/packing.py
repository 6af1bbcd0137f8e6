"""Serialize the large payload of a function call as msgpack, with as few copies as possible. The
general ``pack_plain`` would copy the data twice."""

from io import BytesIO
from typing import Any, cast

from balancer.protocol.values.payloads import pack_plain
from balancer.protocol.wire.worker_messages import Packer


def pack_large(payload: Any) -> bytes:
    """Serialize a payload, copying its data only once. If the payload is a ``BytesIO``, encode its
    content as msgpack bytes in place, by inserting the msgpack prefix into its buffer."""
    if isinstance(payload, BytesIO):
        head = b"\xc6" + payload.seek(0, 2).to_bytes(4, "big")  # msgpack's "bin 32"
        # Grow the buffer by the size of the prefix, so that the content can be shifted to make room
        # for it.
        payload.write(head)
        with payload.getbuffer() as view:
            view[len(head) :] = view[: -len(head)]
            view[: len(head)] = head
        return payload.getvalue()
    packer = Packer(autoreset=False)
    try:
        packer.pack(payload)
    except (TypeError, ValueError, OverflowError):
        return pack_plain(payload)  # its error names the place
    # Return a view of the packer's buffer to avoid a copy. It is not really ``bytes``, but the code
    # that sends it needs only its length and the buffer protocol.
    return cast(bytes, packer.getbuffer())
