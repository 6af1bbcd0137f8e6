"""Each worker gets arrays in the form that it reads, and each client decides for its own answer."""

from contextlib import closing

import numpy
import pytest

from balancer.protocol.bodies.http_call import BINARY, URL_ENCODED, head_of
from balancer.protocol.default_limits import Limits
from balancer.protocol.values.call_payloads import Words
from balancer.protocol.values.payloads import pack_plain, pack_value, unpack_value
from balancer.protocol.vocabulary import Outcome
from balancer.protocol.wire.client_request import NO_HEADER
from balancer.protocol.wire.payloads import OFFER
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_messages import decode_batch, encode_batch_reply
from balancer.router.clients.open_requests import ClientRequest
from balancer.router.core.actions import Forward, ForwardBatch
from balancer.router.links.request_fitting import Fitting
from tests.support.fakes.worker_peers import peer
from tests.unit.router.transport_loop import WORKER, Loop

FITS = pack_value(numpy.zeros(9000))
TOO_LARGE = pack_value(numpy.zeros((Limits().max_body_bytes // 8, *[1] * 7), "u1"))
BY_STATUS = {200: FITS, 400: FITS[:-1], 413: TOO_LARGE}


def batch_of(requests):
    return ForwardBatch(WORKER, tuple(Forward(WORKER, one, 1, 2.5, 1_000.25) for one in requests))


@pytest.mark.parametrize("statuses", [(200, 200), (413, 400), (413, 200), (200, 413, 400, 200)])
def test_a_request_that_cannot_be_converted_fails_alone_in_its_batch(statuses):
    with closing(Loop()) as loop, peer() as worker:
        loop.connect(worker.address)
        for batch in statuses, (200, 200):
            for status in batch:
                loop.client.send_multipart([b"", BY_STATUS[status]])
            loop.perform(batch_of([loop.next().request for _ in batch]))
            if count := batch.count(200):
                assert worker.receive()[1:] == [pack_value([0.0] * 9000)] * count
                worker.reply(*encode_batch_reply([[b"\1"]] * count) if count > 1 else [b"\1"])
            replies = [(one.outcome, one.status) for one in loop.next().replies]
            assert replies == [(Outcome.ANSWER, status) for status in batch]


def test_a_hedge_that_cannot_be_converted_does_not_end_its_request():
    with closing(Loop()) as loop, peer() as worker:
        loop.connect(worker.address)
        attempt = Forward(WORKER, 1, 2, 2.5, 1_000.25)
        request = ClientRequest(None, b"", NO_HEADER, TOO_LARGE)
        loop.transport.links.forward(attempt, "id", request, None, is_hedge=True)
        assert loop.next().reply.outcome is Outcome.EXPIRED


@pytest.mark.parametrize("is_ours", [True, False])
@pytest.mark.parametrize("raw", [[True, True], [True, False], [False, False]])
def test_each_request_of_a_batch_says_whether_its_answer_may_have_types(raw, is_ours):
    with closing(Loop()) as loop, peer() as worker:
        loop.connect(worker.address, is_ours=is_ours)
        loop.perform(batch_of([loop.request("x", raw=one) for one in raw]))
        assert [task.is_for_python for task in decode_batch(worker.receive())] == raw


def http_call(kind, body, query=b""):
    return head_of(kind.encode(), query, len(body)) + body


def fitted(payload, forms):
    fitting = Fitting(1000, is_encrypted=False)
    fitting.read_pong([pack_plain({"status": "pong", **dict.fromkeys(forms, True)})])
    return fitting.fit(Task(payload, "a", 1, 60))


FORM_CALL, QUERY_CALL = http_call(URL_ENCODED, b"a=1&b=2&b=3"), http_call("", b"1", b"b=2")
WORDS_CALL = pack_value(Words(["1", {"b": "2"}]))
OLDER = ["tags", "chunks", "calls"]


@pytest.mark.parametrize("payload", [FORM_CALL, QUERY_CALL, WORDS_CALL, http_call("", b"{")])
def test_our_worker_gets_http_calls_and_words_unread(payload):
    assert fitted(payload, OFFER).payload is payload


@pytest.mark.parametrize(
    ("payload", "forms", "expected"),
    [
        (http_call("application/json", b'{"a": [1]}'), [], {"a": [1]}),
        (http_call("application/json", b'{"a": [1]}'), OLDER, {"a": [1]}),
        (http_call(BINARY, b"12"), OLDER, b"12"),
        (http_call("", b"1", b"utm_source=a"), [], 1),
        (FORM_CALL, [], {"a": "1", "b": ["2", "3"]}),
    ],
)
def test_another_worker_gets_the_decoded_body(payload, forms, expected):
    assert unpack_value(fitted(payload, forms).payload) == expected


@pytest.mark.parametrize(
    ("payload", "forms", "fix"),
    [
        (QUERY_CALL, [], "send the arguments as JSON"),
        (FORM_CALL, OLDER, "send the arguments as JSON"),
        (WORDS_CALL, OLDER, "use --route"),
    ],
)
def test_what_another_worker_would_misread_is_not_sent_to_it(payload, forms, fix):
    reply = fitted(payload, forms)
    assert reply.outcome is Outcome.EXPIRED
    assert fix in reply.error


@pytest.mark.parametrize("body", [b"{", b"", b"9" * 30, b"[" * 2000 + b"]" * 2000], ids=len)
def test_a_body_that_cannot_be_decoded_for_another_worker_gets_a_400(body):
    reply = fitted(http_call("application/json", body), [])
    assert (reply.outcome, reply.status) == (Outcome.ANSWER, 400)
