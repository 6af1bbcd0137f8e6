"""Pack a list item by item: the payloads that ``map(chunksize=…)`` sends in one request, their
results, or what a generator yields."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from balancer.protocol.values.unsendable import Unsendable
from balancer.protocol.values.writer import PlainWriter, Writer
from balancer.protocol.wire.encoding import WireError

_NIL = b"\xc0"


class ItemPacker:
    """Builds the payload of a list. It packs each item as soon as the item is added, because the
    caller may change the item afterwards."""

    def __init__(self, *, is_request: bool, is_plain: bool = False) -> None:
        self._writer = PlainWriter(is_request) if is_plain else Writer(is_request)
        self._writer.copies_arrays = True
        self._packer = self._writer.new_packer()
        self._packed = bytearray()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def add(self, item: Any) -> int:
        """Pack one item and add it, or raise Unsendable. Return the size of all items so far."""
        self._packed += self._writer.pack(item, self._packer)
        self._count += 1
        return len(self._packed) + self._writer.memory_bytes

    def extend(self, items: Iterable[Any]) -> None:
        """Add each of the items. A list is packed in one step, if all its items can be sent."""
        if type(items) is list:
            with suppress(Unsendable):
                head_bytes = len(self._packer.pack_array_header(len(items)))
                self._packed += memoryview(self._writer.pack(items, self._packer))[head_bytes:]
                self._count += len(items)
                return
        for item in items:
            self.add(item)

    def has_only_none(self) -> bool:
        return self._count > 0 and self._packed == _NIL * self._count

    def to_bytes(self, flags: int = 0) -> bytes:
        pieces = [self._packer.pack_array_header(self._count), self._packed]
        is_marked = flags or self._writer.flags
        return self._writer.finish(pieces, flags) if is_marked else b"".join(pieces)


def items_in(decoded: Any) -> list[Any]:
    """Return the items of an unpacked chunk, or raise WireError."""
    if type(decoded) is not list:
        raise WireError("a chunk of a map() call is malformed: it must be an array")
    return decoded
