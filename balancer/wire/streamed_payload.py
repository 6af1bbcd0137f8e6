"""The payload of a request whose client takes the result in chunks.

This module is not compiled, because mypyc cannot compile a class that inherits from ``bytes``.
"""


class StreamedPayload(bytes):
    """A payload whose type marks it as the start of a stream, so other requests need no such
    field."""
