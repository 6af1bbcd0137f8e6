"""The size limits for headers, frames and batches (several requests in one message to a worker).

``max_body`` is the user's option that limits the size of a request or a result.
"""

HEADER_BYTES_MAX = 4096
BALANCER_FRAME_BYTES_LEAST = 1024**3
LANES_MAX = 4096
"""The most requests that a worker takes at once."""
BATCH_MAX = 1024
"""Most requests in one message between balancer and worker."""
BATCH_ENTRY_BYTES_MAX = 1024
"""The room that each request adds to the size limit for the header of a batch."""
EXCEPTION_BYTES_MAX = 64 * 1024
"""The size limit for the class name and the traceback of a handler's exception. ``max_body`` does
not apply to them."""
DESCRIPTIONS_BYTES_MAX = 200_000
"""The size limit for the descriptions of a handler (its docstrings and JSON schemas, for the HTTP
gateway), measured after encoding them as a JSON string. A local worker includes them in the message
that tells the launcher that it is ready, and the launcher accepts such messages up to 256 KiB."""
PONG_BYTES_MAX = 2 * HEADER_BYTES_MAX + DESCRIPTIONS_BYTES_MAX
GROWTH_BYTES_LEAST = 256 * 1024 * 1024
GROWTH_MAX = 16
"""When a payload is decoded, its parts that can grow (``protocol/values/budget.py``) may take this
many times the payload's size in memory, or GROWTH_BYTES_LEAST if that is more."""

ROUTE_CHARACTERS_MAX = 200
"""The longest route that is passed on to a worker. A request with a longer route arrives without a
route. No method of a handler has so long a name, and the header of a batch must stay small."""


def balancer_frame_bytes_max(max_body_bytes: int) -> int:
    """Return the size of the largest frame that the balancer takes from a client or a worker.
    libzmq disconnects the sender of a larger one and does not say why, so the limit is far above
    ``max_body``."""
    return max(2 * max_body_bytes, BALANCER_FRAME_BYTES_LEAST)


def batch_header_bytes_max(count: int) -> int:
    """Return the size limit for the header of a batch of ``count`` requests or replies."""
    return HEADER_BYTES_MAX + count * BATCH_ENTRY_BYTES_MAX


def worker_frame_bytes_max(max_body_bytes: int) -> int:
    """Return the size of the largest frame that a worker takes. The limit is at least that
    of the header of the largest batch."""
    return max(2 * max_body_bytes, batch_header_bytes_max(BATCH_MAX))
