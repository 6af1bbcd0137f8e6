"""Each worker gets arrays in the form that it reads, and each client decides for its own answer."""

from contextlib import closing

import numpy
import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.values.payloads import pack_value
from balancer.protocol.vocabulary import Outcome
from balancer.protocol.wire.client_request import NO_HEADER
from balancer.protocol.wire.worker_messages import decode_batch, encode_batch_reply
from balancer.router.clients.open_requests import ClientRequest
from balancer.router.core.actions import Forward, ForwardBatch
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
