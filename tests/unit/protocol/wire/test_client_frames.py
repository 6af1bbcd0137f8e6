"""The envelope of a client's message."""

import pytest

from balancer.protocol.wire import client_request
from balancer.protocol.wire.client_request import Header, Unreadable
from tests.support.wire_samples import PAYLOAD, Incoming, accepted, read, refused


@pytest.mark.parametrize("count", [0, 1, client_request.ENVELOPE_FRAMES_MAX])
def test_an_envelope_may_be_as_long_as_proxies_make_it(count: int) -> None:
    envelope = [bytes((65 + number,)) for number in range(count)]
    assert accepted(PAYLOAD, envelope=envelope) == Incoming(Header(), PAYLOAD)


def test_an_envelope_with_too_many_frames_is_refused() -> None:
    envelope = [b"e"] * (client_request.ENVELOPE_FRAMES_MAX + 1)
    assert refused(PAYLOAD, envelope=envelope).error.endswith(
        "an envelope may have at most 7 frames"
    )


@pytest.mark.parametrize(("extra", "is_read"), [(0, True), (1, False)])
def test_an_envelope_frame_above_the_size_limit_is_refused(extra: int, is_read: bool) -> None:
    envelope = [b"e" * (client_request.ENVELOPE_FRAME_BYTES_MAX + extra)]
    assert isinstance(read(PAYLOAD, envelope=envelope), Incoming) is is_read


def test_one_frame_is_a_request_without_an_envelope() -> None:
    assert client_request.decode_request([PAYLOAD]) == (client_request.NO_HEADER, PAYLOAD)


def test_a_longer_message_without_an_empty_frame_is_unreadable() -> None:
    for body in ([b"a", PAYLOAD], [b"a", b"b", PAYLOAD], [b"a", b"b", b"c", PAYLOAD]):
        found = client_request.decode_request(body)
        assert found == Unreadable(
            "the message has no empty delimiter frame between its envelope and its body"
        )


def test_a_frame_before_a_valid_header_is_ignored():
    header = client_request.encode_header(priority=2)
    found = accepted(b"other", header, PAYLOAD)
    assert found == Incoming(Header(priority=2), PAYLOAD)
