"""The size limits for headers, frames and batches."""

HEADER_BYTES_MAX = 4096
FRAME_BYTES_MAX_LEAST = 2 * HEADER_BYTES_MAX
"""The lowest value of the limit for a client's frames. The handshake and the headers must fit, even
if ``max_body`` is very small."""
READ_BYTES = 120 * 1024
"""The size of an ordinary read from a socket. Python allocates that much for each read, and from
128 KiB on, an untuned malloc needs system calls for it."""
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
"""The size limit for the descriptions of a handler, as a text inside JSON. A local worker sends
them in the report that it is ready, and the launcher accepts reports of up to 256 KiB."""
PONG_BYTES_MAX = 2 * HEADER_BYTES_MAX + DESCRIPTIONS_BYTES_MAX
ARRAY_BYTES_LEAST = 256 * 1024 * 1024
ARRAY_GROWTH_MAX = 16
"""The arrays of a payload may take this multiple of its size in memory, or ARRAY_BYTES_LEAST if
that is more. NumPy pads each text to the width of its array, so a short payload can describe a huge
array."""

ROUTE_CHARACTERS_MAX = 200
"""The longest route that is passed on to a worker; a request with a longer one arrives without a
route. No method of a handler has so long a name, and the header of a batch must stay small."""


def frame_bytes_max(max_body_bytes: int) -> int:
    """Return the size above which the balancer need not keep a client's frame. The content of a
    larger frame is discarded, if it has at least 64 KiB and arrives in several reads."""
    return max(2 * max_body_bytes, FRAME_BYTES_MAX_LEAST)


def batch_header_bytes_max(count: int) -> int:
    """Return the size limit for the header of a batch of ``count`` requests or replies."""
    return HEADER_BYTES_MAX + count * BATCH_ENTRY_BYTES_MAX


def worker_frame_bytes_max(max_body_bytes: int) -> int:
    """Return the size of the largest frame between balancer and worker. The limit is at least that
    of the header of the largest batch."""
    return max(2 * max_body_bytes, batch_header_bytes_max(BATCH_MAX))
