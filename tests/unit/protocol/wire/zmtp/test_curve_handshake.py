"""A peer's encryption handshake is relayed until a socket accepts it, or the peer is refused."""

import pytest

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp import curve_handshake, zmtp_frames
from balancer.protocol.wire.zmtp.curve_handshake import FIRST_BYTES, GREETING, CurveHandshake
from balancer.protocol.wire.zmtp.zmtp_frames import encode_command

OPENING = GREETING + encode_command(b"HELLO", bytes(194))
WELCOME, READY = encode_command(b"WELCOME", bytes(160)), encode_command(b"READY", bytes(24))


def opened():
    handshake = CurveHandshake()
    assert handshake.take_output() == GREETING[:FIRST_BYTES]
    handshake.on_peer_data(OPENING[:-1])
    assert not handshake.has_opening
    handshake.on_peer_data(OPENING[-1:])
    assert handshake.has_opening
    assert handshake.take_output() == GREETING[FIRST_BYTES:]
    return handshake


def test_the_peer_gets_only_the_commands_of_the_socket_whose_key_fits():
    handshake = opened()
    assert not handshake.on_socket_data(GREETING)
    handshake.on_socket_closed()
    assert handshake.received == OPENING
    assert not handshake.on_socket_data(GREETING + WELCOME)
    assert handshake.on_socket_data(READY)
    assert handshake.take_output() == WELCOME + READY


def test_the_refusal_of_a_key_is_passed_on():
    handshake = opened()
    with pytest.raises(WireError, match=curve_handshake.WRONG_KEY):
        handshake.on_socket_data(GREETING + WELCOME + curve_handshake.REFUSAL)
    assert handshake.take_output() == WELCOME + curve_handshake.REFUSAL


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (zmtp_frames.GREETING, curve_handshake.NO_KEY),
        (b"GET / HTTP/1.1\r\n", curve_handshake.NOT_CURVE),
        (OPENING + bytes(curve_handshake.BYTES_MAX), curve_handshake.TOO_LONG),
    ],
    ids=["no key", "HTTP", "too long"],
)
def test_another_peer_is_refused_with_the_cause(data, cause):
    handshake = CurveHandshake()
    with pytest.raises(WireError, match=cause):
        handshake.on_peer_data(data)
