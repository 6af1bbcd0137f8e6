"""Each quicker way to encode or decode gives what the general one gives."""

import socket
from contextlib import closing

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from balancer.client.connection.dealer import _BALANCER_OPENING, PlainDealer
from balancer.wire.zmtp.zmtp_client import encode_message
from balancer.wire.zmtp.zmtp_frames import FRAMING, MORE
from tests.support.waiting import wait_until

quick = settings(derandomize=True, deadline=None, max_examples=60)
frames = st.sampled_from([0, 1, 8, 255, 256, 300]).map(lambda size: b"\n" * size)


def frame_by_frame(message):
    flags = [*[MORE] * (len(message) - 1), 0]
    return b"".join(FRAMING.write(f, len(one)) + one for f, one in zip(flags, message, strict=True))


@quick
@given(frames, frames, frames)
def test_a_call(id, header, payload):
    assert encode_message([id, b"", header, payload]) == frame_by_frame([id, b"", header, payload])


@pytest.mark.slow
@quick
@given(st.lists(st.tuples(frames, st.just(b""), frames), min_size=1), st.integers(1, 400))
def test_replies_in_any_pieces(replies, piece_bytes):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        dealer = PlainDealer("", (socket.AF_INET, listener.getsockname()))
        with closing(dealer), listener.accept()[0] as balancer:
            balancer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            data, found = _BALANCER_OPENING + b"".join(map(frame_by_frame, replies)), []
            for start in range(0, len(data), piece_bytes):
                balancer.sendall(data[start : start + piece_bytes])
                found += map(tuple, dealer.messages())
            wait_until(lambda: found.extend(map(tuple, dealer.messages())) or found == replies)
    assert {type(frame) for reply in found for frame in reply} == {bytes}
