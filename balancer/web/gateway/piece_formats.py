"""The formats in which an HTTP client can get a result in pieces."""

from collections.abc import Iterable
from typing import NamedTuple


class PieceFormat(NamedTuple):
    media_type: str
    piece: bytes
    """Becomes a piece of the response, with one line of JSON in place of ``%b``."""
    error: bytes
    """As ``piece``, for the error that ends a stream."""


EVENTS = PieceFormat("text/event-stream", b"data: %b\n\n", b"event: error\ndata: %b\n\n")
LINES = PieceFormat("application/x-ndjson", b"%b\n", b"%b\n")
PIECE_FORMATS = (EVENTS, LINES)


def accepted_format(accept_headers: Iterable[str]) -> PieceFormat | None:
    """Return the format that the client asks for by its name, or None if it names none."""
    accepted = ",".join(accept_headers).lower()
    return next((one for one in PIECE_FORMATS if one.media_type in accepted), None)
