"""Damage valid input a little, so that it passes the first checks of a decoder."""

import math
from itertools import pairwise

import msgpack

ODD_VALUES = [
    *(None, True, False, 0, 1, 2, -1, 200, 500, 255, 2**31, 2**63, 2**64 - 1, -(2**63)),
    *(0.0, -1.5, 1e308, 5e-324, math.inf, math.nan),
    *("", "x", "\0", "\n\x1b[2J", "é" * 300, "9" * 5000, b"", b"\xff", bytes(300)),
    *([], [[]], [None] * 4, {}, {1: 2}, {(1, 2): 3}, {"": {}}),
    *(msgpack.ExtType(1, b""), msgpack.ExtType(5, b"abc"), msgpack.Timestamp(2**40)),
]
ODD_BYTES = [
    *(bytes([byte]) for byte in b"\x00\x01\x02\x04\x06\x7f\x80\xc0\xc1\xff"),
    *(head + b"\xff" * 4 for head in (b"\xc6", b"\xc9", b"\xdb", b"\xdd", b"\xdf")),
    *(b"\xff" * 8, b"\x91" * 600, b"\x91" * 1023, b"\x81\x00" * 600, b"\xa2\xc3\x28"),
]
"""Flags, msgpack heads that announce 4 GiB, deep nesting, and text that is not UTF-8."""


def damage_bytes(dice, data, words=ODD_BYTES):
    """Return the data with up to four changes, which may insert ``words``."""
    data = bytearray(data)
    for _ in range(dice.choice((0, 1, 1, 1, 2, 4))):
        at, size_bytes = dice.randint(0, len(data)), dice.choice((1, 1, 2, 8, 40))
        match dice.randrange(7):
            case 0 if at < len(data):
                data[at] ^= 1 << dice.randrange(8)
            case 1:
                data[at : at + size_bytes] = dice.randbytes(size_bytes)
            case 2:
                del data[at : at + size_bytes]
            case 3:
                del data[at:]
            case 4:
                data[at:at] = data[at : at + size_bytes] * dice.choice((1, 2, 300))
            case 5:
                data[at : at + 1] = dice.choice(words)
            case _:
                data[at:at] = dice.choice(words)
    return bytes(data)


def damage_value(dice, value):
    """Return a copy of a msgpack value in which one part is replaced, damaged or missing."""
    if isinstance(value, dict | list) and value and dice.random() < 0.9:
        value = value.copy()
        place = dice.choice(list(value) if isinstance(value, dict) else range(len(value)))
        if dice.random() < 0.1:
            del value[place]
        else:
            value[place] = damage_value(dice, value[place])
        return value
    if isinstance(value, str) and dice.random() < 0.5:
        return damage_bytes(dice, value.encode()).decode(errors="ignore")
    if isinstance(value, bytes) and dice.random() < 0.7:
        return damage_frame(dice, value)
    return dice.choice(ODD_VALUES)


def damage_frame(dice, frame):
    """Damage the value in a frame, or its bytes."""
    if dice.random() < 0.6:
        try:
            value = msgpack.unpackb(frame, strict_map_key=False)
            return msgpack.packb(damage_value(dice, value))
        except ValueError, TypeError:
            pass  # it is not msgpack
    return damage_bytes(dice, frame)


def damage_message(dice, frames):
    """Return at least one frame. Some are damaged, missing, repeated or empty."""
    frames = list(frames)
    for _ in range(dice.choice((1, 1, 2, 3))):
        at = dice.randrange(len(frames))
        match dice.randrange(12):
            case 0 if len(frames) > 1:
                del frames[at]
            case 1:
                frames[at:at] = [frames[at]] * dice.choice((1, 2, 10))
            case 2:
                frames.insert(at, b"")
            case _:
                frames[at] = damage_frame(dice, frames[at])
    return frames


def cut(dice, data):
    """Return the data in chunks, as a socket might."""
    ends = {dice.randint(0, len(data)) for _ in range(dice.choice((1, 3, 30)))}
    return [data[start:end] for start, end in pairwise(sorted({0, len(data), *ends}))]
