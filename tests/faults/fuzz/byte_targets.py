"""Targets for the decoders of byte streams."""

from contextlib import suppress
from io import BytesIO
from unicodedata import category

from balancer.wire.client_request import FRAMES_MAX, decode_request
from balancer.wire.encoding import LARGE_BYTES, WireError
from balancer.wire.zmtp.curve_handshake import check_opening, command_names
from balancer.wire.zmtp.req_rep import REQ, Receiver, encode, encode_opening
from balancer.wire.zmtp.worker_handshake import examine
from balancer.wire.zmtp.zmtp_frames import FRAMING, MORE
from balancer.wire.zmtp.zmtp_handshake import Peer
from tests.faults.fuzz import samples
from tests.faults.fuzz.damage import cut, damage_bytes, damage_message

FRAME_BYTES_MAX = 2 * LARGE_BYTES


def zmtp(dice):
    """Check that a client's messages do not depend on how its bytes are cut into chunks."""
    data, framing = dice.choice(samples.CLIENT_OPENINGS)
    for _ in range(dice.randint(1, 3)):
        frames = damage_message(dice, samples.request(dice))
        if dice.random() < 0.05:
            frames[dice.randrange(len(frames))] = b"x" * dice.choice((1, 3)) * LARGE_BYTES
        for number, frame in enumerate(frames, 1):
            data += framing.write(MORE if number < len(frames) else 0, len(frame)) + frame
            if framing is FRAMING and dice.random() < 0.05:
                data += samples.PING
    data = damage_bytes(dice, data)
    whole, chunks = _read_messages([data], 100), _read_messages(cut(dice, data), dice.randint(1, 3))
    if len(data) <= FRAME_BYTES_MAX:  # a larger frame is discarded only if it comes in chunks
        assert whole == chunks, f"{whole!r:.600} in one chunk, else {chunks!r:.600}"
    return bool(whole) and whole[-1] is not WireError


def _read_messages(chunks, most):
    peer, found = Peer(FRAME_BYTES_MAX, FRAMES_MAX + 1), []
    try:
        for chunk in chunks:
            peer.feed(chunk)
            found += peer.take(most)
            while peer.has_more:
                found += peer.take(most)
        peer.end()
    except WireError as error:
        _check_is_log_line(error)
        end = [WireError]
    else:
        end = []
    return [_meaning(frames, envelope, peer.framing) for frames, envelope in found] + end


def _meaning(frames, envelope, framing):
    # Such a message is refused. Some of its frames are dropped, so its envelope is a guess.
    is_ambiguous = len(frames) > FRAMES_MAX
    return decode_request(frames), None if is_ambiguous else _split(envelope, framing)


def _split(envelope, framing):
    """Return the frames of an envelope, because the same frames have several encodings."""
    frames, at = [], 0
    while at < len(envelope):
        flags, start, size_bytes = framing.read(envelope, at)
        assert flags == MORE, "the envelope would end the reply"
        frames.append(envelope[start : (at := start + size_bytes)])
    return frames


def req_rep(dice):
    """Check that a message between balancer and local worker does not depend on how it is cut."""
    frames = damage_message(dice, samples.request(dice))
    if dice.random() < 0.05:
        frames.append(b"x" * LARGE_BYTES)
    parts = [encode_opening(REQ), encode(frames)]
    at = dice.random() < 0.8
    parts[at] = damage_bytes(dice, parts[at])
    whole, chunks = _read_one_message(parts), _read_one_message(cut(dice, b"".join(parts)))
    assert whole == chunks, f"{whole!r:.600} in one chunk, else {chunks!r:.600}"
    return whole is not None


def _read_one_message(chunks):
    """Return the frames if the chunks are a handshake and exactly one message, otherwise None."""
    receiver = Receiver(REQ, FRAME_BYTES_MAX)
    try:
        found = [frames for chunk in chunks if (frames := receiver.take(chunk))]
    except WireError:
        return None
    return found[0] if len(found) == 1 and receiver.is_between_messages else None


def handshakes(dice):
    """Check the clear part of a CURVE handshake, and the examination of a worker's address."""
    try:
        if dice.random() < 0.3:
            _check_curve_opening(dice)
        else:
            data = damage_bytes(dice, dice.choice(samples.SERVER_OPENINGS))
            with suppress(WireError):
                command_names(data)
            _examine_worker(dice, BytesIO(data))
    except WireError as error:
        _check_is_log_line(error)
        return False
    return True


def _check_curve_opening(dice):
    data = damage_bytes(dice, samples.CURVE_OPENING)
    check_opening(data)
    assert len(data) < 32 or data[12:32].rstrip(b"\0") == b"CURVE", "another mechanism passes"
    try:
        check_opening(data[: dice.randint(0, len(data))])
    except WireError as error:
        raise AssertionError("the start of an accepted opening is refused") from error


def _examine_worker(dice, stream):
    steps = examine(has_key=dice.random() < 0.3)
    step = next(steps)
    with suppress(StopIteration):
        while True:
            assert 0 <= step.read_bytes <= LARGE_BYTES, f"it waits for {step.read_bytes} bytes"
            if dice.random() < 0.03:
                step = steps.throw(TimeoutError())
            elif len(data := stream.read(step.read_bytes)) < step.read_bytes:
                step = steps.throw(EOFError())
            else:
                step = steps.send(data)


def _check_is_log_line(error):
    assert not {"Cc", "Cs"} & set(map(category, str(error))), f"the log would get {str(error)!r}"
    assert len(str(error)) < 300, f"the log would get {len(str(error))} characters"
