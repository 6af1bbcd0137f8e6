"""How large headers, frames and batches may be."""

HEADER_BYTES_MAX = 4096
FRAME_BYTES_MAX_LEAST = 2 * HEADER_BYTES_MAX
"""The handshake and the headers must fit, even if max_body is small."""
LANES_MAX = 4096
"""The most requests that a worker takes at once."""
BATCH_MAX = 1024
"""Most requests in one message between balancer and worker."""
BATCH_ENTRY_BYTES_MAX = 1024
"""By how much the header of a batch may grow for each request."""
EXCEPTION_BYTES_MAX = 64 * 1024
"""The limit for the class and the traceback of a handler's exception, in place of max_body."""

ROUTE_CHARACTERS_MAX = 200
"""Workers do not get longer routes. No method has such a name, and the header of a batch must not
become too long."""


def frame_bytes_max(max_body_bytes: int) -> int:
    """Return the size of the largest frame that a client may send without being disconnected."""
    return max(2 * max_body_bytes, FRAME_BYTES_MAX_LEAST)


def batch_header_bytes_max(count: int) -> int:
    """Return the size limit for the header of a batch of ``count`` requests or replies."""
    return HEADER_BYTES_MAX + count * BATCH_ENTRY_BYTES_MAX


def worker_frame_bytes_max(max_body_bytes: int) -> int:
    """Return the size of the largest frame between balancer and worker. A batch header must fit."""
    return max(2 * max_body_bytes, batch_header_bytes_max(BATCH_MAX))
