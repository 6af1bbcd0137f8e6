"""A client's request: its header, its payload, and what makes it unreadable."""

from typing import Any

import msgpack
import pytest

from balancer.protocol.wire import client_request, size_limits
from balancer.protocol.wire.client_request import Header, Unreadable
from tests.support.wire_samples import PAYLOAD, Incoming, accepted, nested, pack, refused


def test_one_body_frame_is_the_payload_and_nobody_decodes_it() -> None:
    incoming = accepted(b"\xc1 no msgpack at all")
    assert incoming == Incoming(Header(), b"\xc1 no msgpack at all")


def test_two_body_frames_are_header_and_payload() -> None:
    header = pack({"v": 1, "timeout_ms": 1500, "once": True})
    incoming = accepted(header, PAYLOAD)
    assert incoming.header == Header(timeout_s=1.5, once=True)
    assert incoming.payload == PAYLOAD


def test_options_that_are_none_are_left_out_of_the_header() -> None:
    assert client_request.encode_request(1, timeout_ms=None, once=None) == [pack({}), b"\x01"]
    assert accepted(*client_request.encode_request(1)).header == Header()
    assert accepted(pack({}), PAYLOAD).header == Header()


def test_a_header_can_be_packed_without_its_payload() -> None:
    assert client_request.encode_header(timeout_ms=5, id=None) == pack({"timeout_ms": 5})


def test_a_nil_header_field_means_its_default() -> None:
    names = ("v", "timeout_ms", "try_timeout_ms", "once", "route", "key", "priority", "id", "hello")
    assert accepted(pack(dict.fromkeys(names)), PAYLOAD).header == Header()


@pytest.mark.parametrize(
    ("key", "fix"),
    [
        ("Route", "did you mean 'route'?"),
        ("ROUTE", "did you mean 'route'?"),
        ("timeout", "did you mean 'timeout_ms'?"),
        ("x-trace", "the keys are: "),
        (b"bytes", "the keys are: "),
        ("", "the keys are: "),
    ],
)
def test_an_unknown_key_is_refused_with_the_nearest_one(key: Any, fix: str) -> None:
    unreadable = refused(pack({"id": "mine", key: 1}), PAYLOAD)
    assert f"there is no key {key!r}; {fix}" in unreadable.error
    assert unreadable.id == "mine"


@pytest.mark.parametrize("header", [{"x-trace": None}, {"by_name": True}, {"route": ""}])
def test_some_keys_have_no_effect(header: dict[str, Any]) -> None:
    assert accepted(pack({**header, "priority": 2}), PAYLOAD).header == Header(priority=2)


def test_a_message_without_a_body_is_unreadable() -> None:
    for frames in ([], [b""]):
        assert isinstance(client_request.decode_request(frames), Unreadable)


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ([], "no body frame"),
        ([b""], "the payload is empty, which is not valid msgpack"),
        ([pack({}), b""], "the payload is empty, which is not valid msgpack"),
        (
            [pack({}), PAYLOAD, PAYLOAD],
            "too many frames: send a payload, or a header and a payload",
        ),
        ([b"", PAYLOAD], "header: not msgpack"),
    ],
)
def test_a_body_of_the_wrong_shape_is_unreadable_with_the_cause(
    body: list[bytes], error: str
) -> None:
    assert refused(*body) == Unreadable(error)


@pytest.mark.parametrize(
    "header",
    [
        b"\x81",
        pack({}) + b"\x00",
        b"\xc1",
        nested(1025),
        b"\xdd\xff\xff\xff\xff",
        b"\xdf\xff\xff\xff\xff",
        b"\xdb\xff\xff\xff\xff",
        b"\xc6\xff\xff\xff\xff",
        b"\xdd\x00\x01\x86\xa0" * 800,
        b"\x81\xa1\xff\x01",
        b"\x81\xa2id\xa2\xed\xa0",
        pack({1: 1}),
        pack({None: 1}),
        b"\x81\x91\x01\x01",
        b"\x81\x81\x01\x01\x01",
        pack({"x": msgpack.ExtType(5, b"abc")}),
        pack({"x": msgpack.Timestamp(1, 2)}),
        b"\x81\xa1x\xc7\x00\xff",
    ],
    ids=[
        "truncated",
        "trailing byte",
        "reserved byte",
        "too deep",
        "array of 4 billion",
        "map of 4 billion",
        "string of 4 GB",
        "bytes of 4 GB",
        "bomb of nested arrays",
        "bad UTF-8 in a key",
        "a surrogate",
        "int key",
        "nil key",
        "list key",
        "map key",
        "ext type",
        "timestamp",
        "broken timestamp",
    ],
)
def test_a_header_that_is_not_plain_msgpack_is_refused(header: bytes) -> None:
    assert refused(header, PAYLOAD).error == "header: not msgpack"


@pytest.mark.parametrize("value", [None, 1, "v", b"v", [], [1, 2], True, 1.5])
def test_a_header_that_is_no_map_is_refused(value: Any) -> None:
    assert refused(pack(value), PAYLOAD).error == "header: not a msgpack map"


def test_a_header_at_its_size_limit_is_read_and_one_byte_more_is_not() -> None:
    room = size_limits.HEADER_BYTES_MAX - len(pack({"key": "a" * 300})) + 300
    at_limit = pack({"key": "a" * room})
    assert len(at_limit) == size_limits.HEADER_BYTES_MAX
    assert accepted(at_limit, PAYLOAD).header == Header(key="a" * room)
    beyond = pack({"key": "a" * (room + 1)})
    assert refused(beyond, PAYLOAD).error == (
        "header: it has 4097 bytes, but the limit is 4096 bytes"
    )


DURATION = "header: {} must be a number of milliseconds, 0 or more"


@pytest.mark.parametrize("name", ["timeout_ms", "try_timeout_ms"])
@pytest.mark.parametrize(
    "value", [True, "5", b"5", [], float("nan"), float("inf"), -float("inf"), -1, -0.5]
)
def test_a_duration_is_a_number_of_milliseconds(name: str, value: Any) -> None:
    assert refused(pack({name: value}), PAYLOAD).error == DURATION.format(name)


@pytest.mark.parametrize(
    ("timeout_ms", "timeout_s"),
    [(0, 0.0), (1, 0.001), (2.5, 0.0025), (2**63, 2**63 / 1000), (2**64 - 1, (2**64 - 1) / 1000)],
)
def test_a_duration_may_be_zero_or_very_long(timeout_ms: float, timeout_s: float) -> None:
    assert accepted(pack({"timeout_ms": timeout_ms}), PAYLOAD).header.timeout_s == timeout_s


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"v": 3}, "the protocol version 'v' must be 1 or 2"),
        ({"v": 0}, "the protocol version 'v' must be 1 or 2"),
        ({"v": True}, "v must be of type int"),
        ({"v": "1"}, "v must be of type int"),
        ({"v": 1.0}, "v must be of type int"),
        ({"once": 1}, "once must be of type bool"),
        ({"once": "maybe"}, "once must be of type bool"),
        ({"hello": 1}, "hello must be of type bool"),
        ({"route": b"fast"}, "route must be of type str"),
        ({"route": 7}, "route must be of type str"),
        ({"key": b"user"}, "key must be of type str"),
        ({"priority": 3}, "priority must be 0, 1 or 2"),
        ({"priority": -1}, "priority must be 0, 1 or 2"),
        ({"priority": True}, "priority must be of type int"),
        ({"priority": 1.0}, "priority must be of type int"),
        ({"id": True}, "'id' must be an integer, or bytes or str with a length of at most 255"),
        ({"id": 1.0}, "'id' must be an integer, or bytes or str with a length of at most 255"),
        ({"id": ["x"]}, "'id' must be an integer, or bytes or str with a length of at most 255"),
        (
            {"id": b"x" * 256},
            "'id' must be an integer, or bytes or str with a length of at most 255",
        ),
    ],
)
def test_a_field_of_the_wrong_type_or_value_is_refused(fields: dict[str, Any], error: str) -> None:
    assert refused(pack(fields), PAYLOAD) == Unreadable(f"header: {error}")


@pytest.mark.parametrize("id", [b"", b"\x00\xff", "", "übung", 0, -1, 2**64 - 1])
def test_the_id_is_read_from_a_header_that_is_refused(id: bytes | str | int) -> None:
    assert accepted(pack({"id": id}), PAYLOAD).header.id == id
    assert refused(pack({"id": id, "v": 9}), PAYLOAD).id == id
    assert refused(pack({"id": id, "timeout_ms": "soon"}), PAYLOAD).id == id


def test_the_id_is_read_although_the_payload_is_missing() -> None:
    assert refused(pack({"id": "one"}), b"").id == "one"


def test_an_id_that_cannot_be_echoed_is_left_out() -> None:
    assert refused(pack({"id": True, "v": 9}), PAYLOAD).id is None
    assert refused(b"\xc1", PAYLOAD).id is None


def test_a_repeated_header_makes_no_invalid_request_valid():
    header = client_request.encode_header(priority=2)
    for _ in range(2):
        found, payload = client_request.decode_request([b"id", b"", header, b"\x01"])
        assert (found.priority, payload) == (2, b"\x01")
    for frames in (
        [b"id", b"", header, b""],
        [b"i" * 256, b"", header, b"\x01"],
        [b"id", b"proxy", header, b"\x01"],
    ):
        assert isinstance(client_request.decode_request(frames), client_request.Unreadable)
