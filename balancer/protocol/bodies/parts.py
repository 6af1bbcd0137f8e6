"""One file or field of a form or a query, and the error for a request that cannot be read."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from balancer.protocol.wire.encoding import WireError
from balancer.system.text.printable_text import quoted

PARTS_MAX = 1000
_CHARSETS = re.compile(r"utf-?(8|16(be|le)?)|(us-)?ascii|iso-8859-\d\d?|windows-125\d", re.I)
"""The character sets that a text in a form may have. Python knows more codecs, but some of them are
not character sets and take quadratic time, which a client could abuse."""


class BadBody(WireError):
    """The body or the query of an HTTP call cannot be read. The text names the fix."""

    def __init__(self, text: str, status: int = 400) -> None:
        super().__init__(text)
        self.status = status


class Part(NamedTuple):
    """One file or field of a form, or one name=value pair of a query."""

    name: str
    content: bytes
    filename: str | None = None
    media_type: str = "text/plain"
    charset: str = "utf-8"

    @property
    def has_file(self) -> bool:
        if self.filename is None:
            # Some clients send binary data with its content type, but without a file name.
            return not self.media_type.startswith("text/")
        return bool(self.filename or self.content)

    @property
    def is_bytes(self) -> bool:
        """True for a file, and False for a field, also if its media type is JSON."""
        return self.has_file and (self.filename is not None or "json" not in self.media_type)

    def text(self) -> str:
        try:
            if _CHARSETS.fullmatch(self.charset):
                return self.content.decode(self.charset)
        except LookupError, ValueError:
            pass
        problem = f"the field {quoted(self.name)} cannot be read as {quoted(self.charset)}"
        raise BadBody(f"{problem}: send text as UTF-8, and other bytes as a file")


def by_name(parts: Iterable[Part]) -> dict[str, list[Part]]:
    """Group the parts by their names. Leave out what a browser sends for an empty file input."""
    groups: dict[str, list[Part]] = {}
    for part in parts:
        if part.content or part.filename != "":
            groups.setdefault(part.name, []).append(part)
    return groups
