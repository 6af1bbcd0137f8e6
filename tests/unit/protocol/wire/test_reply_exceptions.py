"""The class and the traceback of a handler's exception, on their way from worker to client."""

import msgpack
import pytest

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.reply import decode_reply
from balancer.protocol.wire.size_limits import BATCH_MAX, EXCEPTION_BYTES_MAX
from balancer.protocol.wire.worker_messages import (
    encode_batch_reply,
    encode_exception,
    mark_as_last,
)
from balancer.protocol.wire.worker_reply import (
    HandlerRaised,
    decode_batch_reply,
    decode_worker_reply,
)
from balancer.router.clients.reply_encoding import encode_answer

MAX_BODY = 100
TRACEBACK = "\N{GRINNING FACE}" * 8000
FRAMES = encode_exception("Corrupt: no", "jobs.Corrupt", TRACEBACK)
RAISED = HandlerRaised(Outcome.ANSWER, 500, b"", "Corrupt: no", "jobs.Corrupt", TRACEBACK)


@pytest.mark.parametrize("frames", [FRAMES, mark_as_last(FRAMES)])
def test_they_reach_the_client_although_they_are_above_max_body(frames: list[bytes]) -> None:
    found = decode_worker_reply(frames, MAX_BODY, is_trusted=False)
    reply = decode_reply(encode_answer(found, "a-1", 1, (), None))
    assert (reply.status, reply.error) == (500, "Corrupt: no")
    assert (reply.error_type, reply.traceback) == ("jobs.Corrupt", TRACEBACK)


def test_each_error_of_the_largest_batch_keeps_its_whole_traceback() -> None:
    frames = encode_batch_reply([FRAMES] * BATCH_MAX)
    replies, _ = decode_batch_reply(frames, BATCH_MAX, MAX_BODY, is_trusted=False)
    assert replies == (RAISED,) * BATCH_MAX


def test_a_result_that_looks_like_a_traceback_must_still_fit_into_max_body() -> None:
    result = [FRAMES[1]]
    assert decode_worker_reply(result, MAX_BODY, is_trusted=True).outcome is Outcome.GARBLED
    batch = encode_batch_reply([FRAMES, result])
    replies, _ = decode_batch_reply(batch, 2, MAX_BODY, is_trusted=True)
    assert {reply.outcome for reply in replies} == {Outcome.GARBLED}


@pytest.mark.parametrize(
    "value",
    [
        None,
        "text",
        {"traceback": 1},
        {"error_type": b"x"},
        {"traceback": "x" * EXCEPTION_BYTES_MAX},
    ],
    ids=["nil", "no map", "number", "bytes", "too long"],
)
def test_any_other_value_leaves_an_error_without_them(value: object) -> None:
    reply = decode_worker_reply([FRAMES[0], msgpack.packb(value)], 1 << 20, is_trusted=False)
    assert reply == WorkerReply(Outcome.ANSWER, 500, error="Corrupt: no")


@pytest.mark.parametrize("name", ["error_type", "traceback"])
def test_a_client_takes_only_text(name: str) -> None:
    with pytest.raises(WireError):
        decode_reply(msgpack.packb({"status": 500, name: 1}))
