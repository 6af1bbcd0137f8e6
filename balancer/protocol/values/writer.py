"""Let msgpack pack a value, and supply what stands for each type that msgpack lacks.

For a Python receiver, that is the array ``[tag, *form]``. The *tag* is an extension value with the
name of a row of ``type_table.py``, and the form is the values that this row's ``write`` returns.
"""

import math
import os
from collections.abc import Sequence
from gc import is_tracked
from itertools import chain
from typing import Any

from msgpack import ExtType, Packer

from balancer.protocol.values import registry
from balancer.protocol.values.budget import Budget, Packable
from balancer.protocol.values.nesting import TOO_DEEP, seems_endless
from balancer.protocol.values.registry import NATIVE
from balancer.protocol.values.unsendable import Unsendable
from balancer.protocol.wire.encoding import LARGE_BYTES
from balancer.protocol.wire.payloads import HEAD, MARK, TAG_CODE, TAGGED
from balancer.protocol.wire.worker_messages import encode_bytes

_TUPLE, _MEMORY = ExtType(TAG_CODE, b"tuple"), ExtType(TAG_CODE, b"memory")
_BYTES_MAX = 2**32 - 1


class Writer:
    """Writes one payload for a Python receiver."""

    flags = 0
    copies_arrays = False
    """True if an array may change before ``finish``, as one from a user's encoder may."""
    is_plain = False
    is_trial = False
    """True while ``faults.py`` looks for the part that cannot be sent."""
    memory_bytes = 0
    """The size of the large arrays so far, which ``pack`` leaves out of the msgpack."""

    def __init__(self, is_request: bool = False) -> None:
        self.is_request = is_request
        self._buffers: list[Any] = []

    def new_packer(self) -> Any:
        is_strict = not self.is_plain or registry.encodes_built_in
        return Packer(default=self.convert, strict_types=is_strict)

    def pack(self, value: Any, packer: Any = None) -> bytes:
        """Return the msgpack of a value, or raise Unsendable."""
        if type(value) is bytes and LARGE_BYTES <= len(value) <= _BYTES_MAX:
            return encode_bytes([value])  # the packer would copy it twice
        if is_tracked(value) and seems_endless(value):
            self.raise_fault(value)
        try:
            packed: bytes = (packer or self.new_packer()).pack(value)
        except (Unsendable, TypeError, ValueError, OverflowError, RecursionError) as error:
            self.raise_fault(value)
            if "recursion" in str(error):
                raise Unsendable(TOO_DEEP, ValueError) from None
            raise  # not the value's fault: a signal handler has raised
        return packed

    def raise_fault(self, value: Any) -> None:
        """Raise Unsendable, with the place, if a part of the value cannot be sent."""
        from balancer.protocol.values.faults import raise_fault

        trial = type(self)(self.is_request)
        trial.is_trial = True
        raise_fault(value, trial)

    def kind_of(self, cls: type) -> registry.Kind:
        if (kind := registry.kinds.get(cls)) is not None:
            return kind
        from balancer.protocol.values.type_table import kind_of

        return kind_of(cls)

    def convert(self, value: Any) -> Any:
        """Return what msgpack packs in place of a value whose type it lacks."""
        if type(value) is tuple:
            self.flags = TAGGED
            return [_TUPLE, *value]
        tag, write, _ = registry.kinds.get(type(value)) or self.kind_of(type(value))
        if tag is not None:
            self.flags = TAGGED
            return [tag, *write(value, self)]
        # msgpack does not ask again about what it gets here.
        value = write(value, self)
        return value if type(value) in NATIVE else self.convert(value)

    def memory(self, array: Any) -> Any:
        """Return what stands for the bytes of a NumPy array. Large ones follow the msgpack."""
        if array.nbytes < LARGE_BYTES or self.is_plain:
            return array.tobytes()
        if self.copies_arrays or not array.flags.c_contiguous:
            array = array.copy()
        self._buffers.append(array.reshape(-1).view("u1").data)
        self.memory_bytes += array.nbytes
        return [_MEMORY, self.memory_bytes - array.nbytes, array.nbytes]

    def finish(self, pieces: Sequence[bytes | bytearray], flags: int) -> bytes:
        """Return the marked payload with this msgpack."""
        sizes = sum(map(len, pieces)), self.memory_bytes
        if max(sizes) > _BYTES_MAX:
            raise Unsendable("the value has more than 4 GiB; send it in parts", ValueError)
        return b"".join((HEAD.pack(MARK, flags | self.flags, *sizes), *pieces, *self._buffers))


class PlainWriter(Writer, Budget):
    """Writes a value in its plain form, which each row derives from its form."""

    is_plain = True
    _gap = b""
    """What stands for a ``Packable`` at first, because msgpack cannot insert ready bytes."""

    def __init__(self, is_request: bool = False, room_bytes: float = math.inf) -> None:
        self.is_request, self.room_bytes, self._buffers = is_request, room_bytes, []

    def pack(self, value: Any, packer: Any = None) -> bytes:
        packed = Writer.pack(self, value, packer)
        if not self._buffers:
            return packed
        pieces = packed.split(Packer().pack(self._gap))
        buffers, self._buffers = self._buffers, []
        return b"".join(chain(*zip(pieces, [*buffers, b""], strict=True)))

    def convert(self, value: Any) -> Any:
        if isinstance(value, Packable):
            self._buffers.append(value.pack(self))
            self._gap = self._gap or os.urandom(16)
            return self._gap
        tag, write, plain = registry.kinds.get(type(value)) or self.kind_of(type(value))
        value = write(value, self)
        if tag is not None:
            value = plain(self, *value)
        if type(value) is tuple:
            return [*value]
        return value if type(value) in NATIVE else self.convert(value)
