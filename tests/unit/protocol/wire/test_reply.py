"""A client reads a reply."""

import copy
import pickle
from typing import Any

import msgpack
import pytest

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.reply import Reply, Try, decode_reply, read_welcome
from tests.support.wire_samples import nested, pack


def test_unknown_keys_of_a_reply_are_ignored() -> None:
    assert decode_reply(pack({"status": 200, "body": 1, "new": 2})) == Reply(200, 1)


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        b"\xc1",
        nested(2000),
        pack({"status": 200}) + b"\x00",
        b"\x81\x91\x01\x01",
        pack(None),
        pack(7),
        pack("status"),
        pack([1, 2]),
        pack({}),
        pack({"body": 1}),
        pack({"status": "200"}),
        pack({"status": True}),
        pack({"status": []}),
        pack({"status": 503, "reason": ["exhausted"]}),
        pack({"status": 503, "tried": None}),
        pack({"status": 503, "tried": 5}),
        pack({"status": 503, "tried": [1]}),
        pack({"status": 503, "tried": ["x"]}),
        pack({"status": 503, "tried": [{"worker": "a"}]}),
        pack(msgpack.ExtType(3, b"x")),
    ],
    ids=lambda frame: frame[:40].hex(),
)
def test_a_frame_that_is_no_reply_is_a_wire_error(frame: bytes) -> None:
    with pytest.raises(WireError):
        decode_reply(frame)


@pytest.mark.parametrize(
    "answer", [{"status": 200, "body": 1}, {"status": 200}, {"status": 503}, 7]
)
def test_an_answer_to_a_hello_without_a_valid_run_id_gives_an_empty_one(answer: Any) -> None:
    assert read_welcome(pack(answer)).cluster_run_id == ""
    assert read_welcome(pack({"status": 200, "body": {"life": 7}})).cluster_run_id == ""


def test_a_reply_can_be_copied_and_pickled() -> None:
    reply = Reply(503, reason="exhausted", tried=(Try("a-1", "died", 2.5),))
    assert copy.deepcopy(reply) == reply
    assert pickle.loads(pickle.dumps(reply)) == reply  # noqa: S301  # our own bytes


def test_the_usual_reply():
    fields = {"status": 200, "body": [1], "worker": "a-1", "attempts": 2}
    reply = decode_reply(msgpack.packb(fields))
    assert (type(reply), reply, reply.request) == (Reply, Reply(**fields), "")
