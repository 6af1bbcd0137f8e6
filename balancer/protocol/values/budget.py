"""A limit on how much a payload may grow while it is read or converted."""

from balancer.protocol.wire.encoding import WireError


class TooLarge(WireError):
    """A payload would take more room than it may, once it is read or converted."""


class Budget:
    """The room for those parts of a value that take little or none in a payload: the padding of
    text in an array, empty rows, labels that codes repeat, and ranges."""

    room_bytes: float

    def spend(self, size_bytes: int) -> None:
        self.room_bytes -= size_bytes
        if self.room_bytes < 0:
            raise TooLarge("the value would take far more memory than its payload")


class Packable:
    """A plain form that writes its own msgpack, which is faster than a Python object for each
    part."""

    def pack(self, budget: Budget) -> bytes | bytearray:
        raise NotImplementedError
