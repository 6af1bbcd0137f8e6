"""The heads and commands of ZeroMQ's protocol have the bytes of its specification."""

import pytest

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.zmtp_frames import (
    COMMAND,
    Head,
    encode_command,
    encode_head,
    read_head,
)


def test_a_frame_head_is_flags_and_a_size_of_one_or_eight_bytes() -> None:
    assert encode_head(1, 255) == b"\x01\xff"
    assert encode_head(0, 256) == b"\x02\0\0\0\0\0\0\x01\0"
    assert encode_command(b"PONG", b"x") == b"\x04\x06\x04PONGx"


@pytest.mark.parametrize("size_bytes", [0, 255, 256, 1 << 40])
def test_a_head_is_read_once_it_is_complete(size_bytes: int) -> None:
    data = b"before" + encode_head(COMMAND, size_bytes)
    assert read_head(data[:-1], 6) is None
    assert read_head(data, 6) == Head(COMMAND, len(data), size_bytes)


@pytest.mark.parametrize("flags", [5, 7, 8, 255])
def test_invalid_flags_are_a_wire_error(flags: int) -> None:
    with pytest.raises(WireError, match=f"invalid flags {flags}"):
        read_head(bytes([flags, 0]), 0)
