"""The payload of a request whose client takes the result in chunks.

This module is not compiled, because mypyc cannot compile a class that inherits from ``bytes``.
"""


class StreamedPayload(bytes):
    """The payload of a request that wants its result in chunks. Its type alone marks the request as
    streamed, so that other requests need not carry a flag for that."""
