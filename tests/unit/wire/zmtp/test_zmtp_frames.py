"""ZMTP's messages come out of a stream as they went in, however it is cut, and nonsense is told."""

import tracemalloc
from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balancer.wire.client_frames import (
    CLAIM_BYTES_MAX,
    RETURNED_FRAMES_MAX,
    TOO_LARGE,
    count_frames,
)
from balancer.wire.encoding import LARGE_BYTES, WireError
from balancer.wire.zmtp.zmtp_frames import (
    FRAMES_PER_MESSAGE,
    FRAMING,
    OLD_FRAMING,
    Decoder,
    Framing,
    Message,
    _take_usual,
    encode_command,
)

SIZES = (0, 1, 2, 254, 255, 256, 65_535, 65_536, 300_000)
FRAMES_MAX = 11
FRAME_BYTES_MAX = 1_000_000
BOTH = pytest.mark.parametrize("framing", [FRAMING, OLD_FRAMING], ids=["3", "1"])


def write(frames: list[bytes], framing: Framing = FRAMING) -> bytes:
    last = len(frames) - 1
    return b"".join(
        framing.write(number < last, len(frame)) + frame for number, frame in enumerate(frames)
    )


def read(decoder: Decoder, chunks: Iterable[bytes], most: int = 64) -> list[Message]:
    messages = []
    for chunk in chunks:
        decoder.feed(chunk)
        has_more = True
        while has_more:
            taken = decoder.take(most)
            assert len(taken) <= most
            messages += taken
            has_more = decoder.has_more
    return messages


def new(framing: Framing = FRAMING, frames_max: int = FRAMES_MAX) -> Decoder:
    return Decoder(framing, FRAME_BYTES_MAX, frames_max)


def cut(data: bytes, size_bytes: int) -> Iterable[bytes]:
    return (data[at : at + size_bytes] for at in range(0, len(data), size_bytes))


def as_message(frames: list[bytes], framing: Framing = FRAMING) -> Message:
    """With the envelope as it was written."""
    end = count_frames([*map(len, frames)])
    # It goes ahead of more, even where nothing came after it.
    return frames, write([*frames[:end], b"body"], framing)[: -len(b"..body")] if end else b""


def test_a_frame_head_is_flags_and_a_size_of_one_or_eight_bytes() -> None:
    assert FRAMING.write(1, 255) == b"\x01\xff"
    assert FRAMING.write(0, 256) == b"\x02\0\0\0\0\0\0\x01\0"
    assert encode_command(b"PONG", b"x") == b"\x04\x06\x04PONGx"


def test_an_old_frame_head_is_a_size_that_includes_the_flags_and_then_the_flags() -> None:
    assert OLD_FRAMING.write(1, 253) == b"\xfe\x01"
    assert OLD_FRAMING.write(0, 254) == b"\xff\0\0\0\0\0\0\0\xff\0"


USUAL = [[b"name", b"", b"body"], [b"n", b"", b"\x01\0\0"], [b"name", b"", b""]]
UNUSUAL = [[b"tag", b"", b"x" * 256], [b"alone"], [b"", b"h", b"p"], [b"a", b""], [b""]]
ALMOST = [[b"", b"", b"body"], [b"name", b"", b"h", b"p"], [b"name", b"no", b"", b"body"]]
ALMOST_OLD = [[b"", b"\0\0\x03abcdef", b"which would be usual with the heads of today"]]


@pytest.mark.slow
@BOTH
@pytest.mark.parametrize("most", [1, 2, 64])
def test_a_message_is_whole_wherever_it_is_cut(framing: Framing, most: int) -> None:
    messages = [*USUAL, *UNUSUAL, *USUAL, *ALMOST, *USUAL, *ALMOST_OLD]
    data = b"".join(write(frames, framing) for frames in messages)
    whole = [as_message(frames, framing) for frames in messages]
    for at in range(len(data) + 1):
        assert read(new(framing), [data[:at], data[at:]], most) == whole


@pytest.mark.parametrize("start", [[b""], [b"", b"header"], [b"id", b""], [b"id", b"", b"header"]])
@pytest.mark.parametrize("size_bytes", [0, 255, 256, 100_000])
def test_the_fast_path_takes_a_usual_request_of_any_size(start, size_bytes):
    frames, messages = [*start, bytes(size_bytes)], []
    assert _take_usual(write(frames), 0, 1, messages) == len(write(frames))
    assert messages == [as_message(frames)]


def frames_of(sizes):
    """Frames whose content repeats only after 251 bytes, so that a shifted part differs."""
    pattern = bytes(range(251)) * (max(SIZES) // 251 + 2)
    return st.builds(
        lambda at, size: pattern[at : at + size], st.integers(0, 250), st.sampled_from(sizes)
    )


MESSAGES = st.builds(
    lambda first, last: [*first, last], st.lists(frames_of(SIZES[:6]), max_size=5), frames_of(SIZES)
)


@pytest.mark.slow
@BOTH
@given(
    messages=st.lists(MESSAGES, min_size=1, max_size=9),
    chunk_bytes=st.integers(200, 300_000),
    most=st.sampled_from((1, 2, 64)),
)
def test_messages_of_all_sizes_are_whole_however_often_they_are_cut(
    framing, messages, chunk_bytes, most
):
    data = b"".join(write(frames, framing) for frames in messages)
    whole = [as_message(frames, framing) for frames in messages]
    assert read(new(framing), cut(data, chunk_bytes), most) == whole


@BOTH
def test_a_large_frame_is_kept_although_the_message_before_it_was_cut(framing: Framing) -> None:
    """Each message has as many frames as are kept."""
    messages = [[b"id", b"", b"small"], [b"id", b"", bytes(LARGE_BYTES)]]
    data = b"".join(write(frames, framing) for frames in messages)
    whole = [as_message(frames, framing) for frames in messages]
    for at in range(30):
        assert read(new(framing, 3), [data[:at], data[at:1000], data[1000:]]) == whole


@BOTH
@pytest.mark.parametrize("chunk_bytes", [50_000, 700_000, 2_000_000])
def test_large_frames_ahead_of_the_empty_one_are_not_kept(
    framing: Framing, chunk_bytes: int
) -> None:
    cargo, payload = bytes(300_000), b"x" * 300_000
    data = write([cargo, cargo, b"", payload], framing) + write([b"", payload], framing)
    (frames, envelope), good = read(new(framing), cut(data, chunk_bytes))
    assert [len(frame) for frame in frames] == [256, 256, 0, 300_000]
    assert envelope == b""
    assert good == as_message([b"", payload], framing)


@BOTH
@pytest.mark.parametrize("chunk_bytes", [999, 50_000, 700_000])
def test_a_frame_above_the_limit_is_read_to_its_end_and_not_kept(
    framing: Framing, chunk_bytes: int
) -> None:
    large = bytes(3 * FRAME_BYTES_MAX)
    head = framing.write(1, 3) + b"tag" + framing.write(1, 0)
    message = head + framing.write(1, 2) + b"id" + framing.write(0, len(large))
    decoder = new(framing)
    assert read(decoder, [message + large[:LARGE_BYTES]]) == []
    assert decoder.is_skipping
    rest = large[LARGE_BYTES:] + write([b"", b"next"], framing)
    tracemalloc.start()
    found = read(decoder, cut(rest, chunk_bytes))
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak_bytes < 3 * chunk_bytes + 10_000
    assert found == [
        ([b"tag", b"", b"id", TOO_LARGE, TOO_LARGE], head),
        as_message([b"", b"next"], framing),
    ]
    assert not decoder.is_skipping


@BOTH
def test_a_message_of_very_many_frames_is_decoded_over_several_calls(framing: Framing) -> None:
    decoder = new(framing)
    decoder.feed(b"".join(write([b"x"] * 1000 + [b"last"], framing) for _ in range(2)))
    takes = 0
    while not decoder.take(2):
        takes += 1
        assert decoder.has_more
    assert takes == 1001 // (2 * FRAMES_PER_MESSAGE)


def test_take_returns_at_most_the_limit_and_sets_has_more() -> None:
    decoder = new()
    decoder.feed(b"".join(write([b"", bytes([number])]) for number in range(5)))
    taken = [decoder.take(2)]
    while decoder.has_more:
        taken.append(decoder.take(2))
    assert [[frames[1][0] for frames, _ in messages] for messages in taken] == [[0, 1], [2, 3], [4]]


def test_commands_come_beside_the_messages_and_count_as_one() -> None:
    command = encode_command(b"PING", b"\0\0")
    decoder = new()
    decoder.feed(command * 3 + write([b"", b"1"]) + command + write([b"", b"2"]))
    assert (decoder.take(2), decoder.has_more, len(decoder.commands)) == ([], True, 2)
    assert [frames[1] for frames, _ in decoder.take(64)] == [b"1", b"2"]
    assert (decoder.has_more, decoder.commands) == (False, [command[2:]] * 4)


def test_a_command_between_frames_is_no_part_of_the_message_or_its_envelope() -> None:
    frames = [b"tag", b"", b"header", b"payload"]
    heads = [FRAMING.write(number < 3, len(frame)) for number, frame in enumerate(frames)]
    command = encode_command(b"PING", b"\0\0")
    for place in range(5):
        parts = [head + frame for head, frame in zip(heads, frames, strict=True)]
        parts.insert(place, command)
        data = b"".join(parts)
        for at in range(len(data)):
            assert read(new(), [data[:at], data[at:]]) == [as_message(frames)]


def test_a_long_command_is_read_and_one_above_the_size_limit_is_a_wire_error() -> None:
    decoder = new()
    assert read(decoder, cut(encode_command(b"READY", bytes(3000)), 700)) == []
    assert decoder.commands == [b"\x05READY" + bytes(3000)]
    decoder.feed(encode_command(b"READY", bytes(LARGE_BYTES))[:1000])
    with pytest.raises(WireError, match="a ZMTP command of"):
        decoder.take(64)


def test_the_envelope_is_what_came_up_to_the_first_empty_frame() -> None:
    long_heads = b"\x03" + (3).to_bytes(8, "big") + b"tag" + b"\x03" + bytes(8)
    assert read(new(), [long_heads + b"\0\1x"]) == [([b"tag", b"", b"x"], long_heads)]


@pytest.mark.parametrize("size_bytes", [1, 300, 300_000])
def test_frames_above_the_maximum_count_are_dropped(size_bytes: int) -> None:
    frames = [b"", *(bytes([number]) * size_bytes for number in range(20))]
    data = write(frames) + write([b"", b"next"])
    wanted = frames if size_bytes == 1 else frames[:3]  # small ones may be a nested envelope
    for most_bytes in (3_000, 65_536):
        found = read(new(frames_max=3), cut(data, most_bytes))
        assert [kept for kept, _ in found] == [wanted, [b"", b"next"]]


@pytest.mark.slow
def test_a_large_frame_that_is_dropped_or_arrives_in_small_pieces_takes_bounded_memory() -> None:
    size_bytes = 80_000
    head = FRAMING.write(0, size_bytes)
    for frames, times in (([b"", b"a", b"b"], 0.5), ([b""], 1.5)):
        decoder = new(frames_max=3)
        read(decoder, [write([*frames, b""])[:-2] + head])
        tracemalloc.start()
        read(decoder, (bytes((1, 2)) for _ in range(size_bytes // 2 - 1)))
        kept_bytes = tracemalloc.get_traced_memory()[0]
        tracemalloc.stop()
        assert kept_bytes < times * size_bytes


def test_only_the_first_frames_of_a_very_long_envelope_are_kept() -> None:
    frames = [*[b"x"] * 5_000, b"", b"y"]
    for most_bytes in (1, 700, 100_000):
        found = read(new(), cut(write(frames), most_bytes))
        assert found == [(frames[:RETURNED_FRAMES_MAX], b"")]


@pytest.mark.parametrize(
    "nonsense",
    [
        FRAMING.write(0, CLAIM_BYTES_MAX + 1),
        b"\x02" + b"\xff" * 8,
        *(bytes([flags]) + b"\x01x" for flags in (5, 7, 8, 9, 0x10, 0x80, 0xFF)),
    ],
)
def test_invalid_bytes_raise_only_after_the_earlier_messages_were_taken(nonsense: bytes) -> None:
    for most in (1, 2, 64):
        decoder = new()
        decoder.feed(write([b"", b"1"]) + write([b"", b"2"]) + write([b"begun", b""])[:-2])
        assert [m[0][1] for m in decoder.take(64)] == [b"1", b"2"]
        decoder.feed(b"\0\0" + write([b"", b"3"]) + nonsense)
        for number in [1, 1] if most == 1 else [2]:
            assert len(decoder.take(most)) == number
            assert decoder.has_more
        with pytest.raises(WireError):
            decoder.take(most)


@pytest.mark.parametrize("nonsense", [b"\0\0", b"\xff" * 10, b"\xff" + bytes(9)])
def test_an_old_frame_without_flags_or_with_a_huge_size_is_a_wire_error(nonsense: bytes) -> None:
    decoder = new(OLD_FRAMING)
    decoder.feed(write([b"1"], OLD_FRAMING) + nonsense)
    assert len(decoder.take(64)) == 1
    with pytest.raises(WireError):
        decoder.take(64)


@pytest.mark.slow
def test_a_message_that_arrives_byte_by_byte_takes_little_memory() -> None:
    data = write([b"", *[b"0123456789"] * 10_000])
    chunks = [data[at : at + 1] for at in range(len(data))]
    tracemalloc.start()
    found = read(new(), chunks)
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert [len(frames) for frames, _ in found] == [RETURNED_FRAMES_MAX]
    assert peak_bytes < len(data) // 4  # what other threads allocate meanwhile is counted, too
