"""The replies that the balancer writes: answers, refusals, and the answer to a hello."""

from typing import Any

import msgpack
import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import (
    STATUS,
    FailedAttempt,
    Outcome,
    Reason,
    RequestId,
    Sticky,
    WorkerReply,
)
from balancer.protocol.wire import client_request
from balancer.protocol.wire.client_request import Header
from balancer.protocol.wire.reply import Reply, Try, decode_reply, read_welcome
from balancer.router.clients import reply_encoding
from balancer.router.core.actions import Refuse
from tests.support.wire_samples import TRIED, accepted, pack

VALUES: list[Any] = [None, 0, "world", b"\xff", [1, [2, {"a": b"b"}]], {}, 2**64 - 1, "x" * 70_000]


@pytest.mark.parametrize("id", [None, b"\x01", "one"])
@pytest.mark.parametrize("tried", [(), TRIED])
@pytest.mark.parametrize("value", VALUES, ids=lambda value: repr(value)[:20])
def test_the_workers_bytes_are_spliced_into_a_valid_map(
    value: Any, tried: tuple[FailedAttempt, ...], id: client_request.ClientRequestId
) -> None:
    frame = reply_encoding.encode_answer(
        WorkerReply(Outcome.ANSWER, value=pack(value)), "server2-1", 3, tried, id
    )
    expected: dict[str, Any] = {
        "status": 200,
        "body": value,
        "worker": "server2-1",
        "attempts": 3,
    }
    if tried:
        expected["tried"] = [
            {"worker": "server1-1", "why": "died", "ms": 312.0},
            {"worker": "server1-2", "why": "empty", "ms": 0.4},
        ]
    if id is not None:
        expected["id"] = id
    assert msgpack.unpackb(frame) == expected
    tries = (Try("server1-1", "died", 312.0), Try("server1-2", "empty", 0.4)) if tried else ()
    assert decode_reply(frame) == Reply(
        200, value, worker="server2-1", attempts=3, tried=tries, id=id
    )


@pytest.mark.parametrize("id", [None, b"\x01"])
@pytest.mark.parametrize("sticky", Sticky)
def test_the_answer_says_whether_it_comes_from_the_worker_of_the_key(
    sticky: Sticky, id: client_request.ClientRequestId
) -> None:
    reply = WorkerReply(Outcome.ANSWER, value=b"\x07")
    frame = reply_encoding.encode_answer(reply, "a", 1, (), id, sticky)
    assert decode_reply(frame) == Reply(200, 7, worker="a", attempts=1, id=id, sticky=sticky.value)


def test_the_workers_bytes_are_not_packed_again() -> None:
    roundabout = b"\xcd\x00\x07"  # a 7 as nobody packs it
    frame = reply_encoding.encode_answer(
        WorkerReply(Outcome.ANSWER, value=roundabout), "a", 1, (), None
    )
    assert roundabout in frame
    assert decode_reply(frame).body == 7


@pytest.mark.parametrize(("status", "reason"), [(500, "handler_error"), (400, "malformed")])
def test_an_error_of_the_handler_has_no_body(status: int, reason: str) -> None:
    reply = WorkerReply(Outcome.ANSWER, status, b"\xc0", "ValueError: no")
    frame = reply_encoding.encode_answer(reply, "a", 2, TRIED[:1], "one")
    assert msgpack.unpackb(frame) == {
        "status": status,
        "error": "ValueError: no",
        "reason": reason,
        "worker": "a",
        "attempts": 2,
        "tried": [{"worker": "server1-1", "why": "died", "ms": 312.0}],
        "may_have_run": status == 500,
        "id": "one",
    }


UNAVAILABLE = "Error 503: Service Unavailable."
TEXTS = {
    Reason.MALFORMED: "Error 400: Bad Request. The message cannot be read.",
    Reason.NO_ROUTE: "Error 404: Not Found. No pool serves this request.",
    Reason.TOO_LARGE: "Error 413: Too Large. The payload is above the limit max_body.",
    Reason.CLIENT_LIMIT: "Error 429: Too Many Requests. This client has too many open requests. "
    "Send fewer at once, or raise client_limit.",
    Reason.DUPLICATE: (
        "Error 409: Conflict. A request with the option 'once' and the same id was already "
        "accepted."
    ),
    Reason.POISONED: "Error 500: Poisoned. Too many workers died or hung with this request.",
    Reason.EXHAUSTED: f"{UNAVAILABLE} No downstream server could process this frame.",
    Reason.NO_WORKERS: f"{UNAVAILABLE} No worker is up.",
    Reason.QUEUE_FULL: f"{UNAVAILABLE} The queue is full.",
    Reason.QUEUE_TIMEOUT: f"{UNAVAILABLE} No worker was free within queue_timeout.",
    Reason.RETRY_BUDGET: (
        f"{UNAVAILABLE} The request is not retried, because too many attempts have failed recently."
    ),
    Reason.DRAINING: f"{UNAVAILABLE} The cluster is draining.",
    Reason.DEADLINE: "Error 504: Deadline exceeded. The request's deadline has passed.",
    Reason.STREAM_OVER: f"{UNAVAILABLE} The stream is not open any more: its worker or its "
    "connection was lost, or its client did not ask for the next chunk in time.",
}


@pytest.mark.parametrize("reason", Reason)
def test_every_refusal_has_its_status_its_reason_and_its_text(reason: Reason) -> None:
    frame = reply_encoding.encode_refusal(Refuse(RequestId(1), reason), None)
    assert msgpack.unpackb(frame) == {
        "status": STATUS[reason],
        "error": TEXTS[reason],
        "reason": reason.value,
        "attempts": 0,
        "may_have_run": False,
    }


def test_a_refusal_says_who_was_tried_and_whether_it_may_have_run() -> None:
    refuse = Refuse(RequestId(1), Reason.EXHAUSTED, 2, TRIED, True, retry_after_s=0.0123)
    frame = reply_encoding.encode_refusal(refuse, b"\x07")
    assert msgpack.unpackb(frame) == {
        "status": 503,
        "error": TEXTS[Reason.EXHAUSTED],
        "reason": "exhausted",
        "attempts": 2,
        "tried": [
            {"worker": "server1-1", "why": "died", "ms": 312.0},
            {"worker": "server1-2", "why": "empty", "ms": 0.4},
        ],
        "may_have_run": True,
        "retry_after_ms": 13,
        "id": b"\x07",
    }
    reply = decode_reply(frame)
    assert (reply.may_have_run, reply.retry_after_ms, reply.id) == (True, 13, b"\x07")


def test_the_refusal_of_an_unreadable_request_names_the_cause() -> None:
    refuse = Refuse(RequestId(1), Reason.MALFORMED, detail="header: not a map")
    error = msgpack.unpackb(reply_encoding.encode_refusal(refuse, None))["error"]
    assert error == "Error 400: Bad Request. The message cannot be read. (header: not a map)"


def test_a_hello_is_answered_with_the_run_id_the_limits_and_its_own_id() -> None:
    assert accepted(*client_request.encode_request(None, hello=True)).header == Header(hello=True)
    limits = Limits(max_body_bytes=1000, deadline_s=2.0, deadline_max_s=3.0)
    body = {"life": "cafe", "items": True, "tags": True, "chunks": True, "calls": True}
    body |= {"unread": True, "max_body": 1000, "deadline_ms": 2000, "deadline_max_ms": 3000}
    welcome = reply_encoding.encode_welcome("cafe", b"x", limits, is_ready=True)
    assert msgpack.unpackb(welcome) == {"status": 200, "body": body, "id": b"x"}
    assert read_welcome(welcome).cluster_run_id == "cafe"
    early = reply_encoding.encode_welcome("cafe", None, limits, is_ready=False)
    assert msgpack.unpackb(early) == {"status": 200, "body": body | {"ready": False}}
