"""Whatever one end of a connection can say, the other end reads."""

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire import client_request, worker_messages
from balancer.protocol.wire.client_request import Header
from balancer.protocol.wire.reply import Reply, decode_reply
from balancer.protocol.wire.task import Task
from balancer.router.clients.reply_encoding import encode_answer
from tests.support.values.strategies import PLAIN_VALUES, TEXTS

NAMES = TEXTS.filter(bool)
IDS = st.none() | NAMES | st.binary(min_size=1, max_size=20)
PAYLOADS = st.binary(min_size=1, max_size=20)
DURATIONS_S = st.integers(0, 10**6).map(lambda eighths: eighths / 8)
"""Whole milliseconds, which a float holds exactly."""
HEADERS = st.builds(
    Header,
    timeout_s=st.none() | DURATIONS_S,
    try_timeout_s=st.none() | DURATIONS_S,
    once=st.booleans(),
    route=st.none() | NAMES,
    key=st.none() | NAMES,
    priority=st.integers(0, 2),
    id=IDS,
)


def tasks(expires_at):
    return st.builds(
        Task,
        PAYLOADS,
        st.integers(0).map("r-{}".format),
        st.integers(1, 1000),
        DURATIONS_S,
        expires_at,
        is_ping=st.just(False),
        asks_idle=st.just(False),
        asks_description=st.just(False),
        move_on_s=st.none(),
        is_flattened=st.just(False),
        bundle_bytes=st.just(0),
        wants_time=st.just(False),
        stream=st.none(),
        route=st.none() | NAMES,
        declined=st.integers(0, 2),
        trace=st.none() | st.fixed_dictionaries({"traceparent": NAMES}),
    )


def in_ms(duration_s):
    return None if duration_s is None else duration_s * 1000


@pytest.mark.slow
@given(HEADERS, PLAIN_VALUES)
def test_a_request_reaches_the_balancer(header, value):
    frames = client_request.encode_request(
        value,
        timeout_ms=in_ms(header.timeout_s),
        try_timeout_ms=in_ms(header.try_timeout_s),
        **{name: getattr(header, name) for name in ("once", "route", "key", "priority", "id")},
    )
    assert client_request.decode_request([b"", *frames]) == (header, msgpack.packb(value))


@pytest.mark.slow
@given(tasks(st.none() | DURATIONS_S))
def test_a_task_reaches_the_worker(task):
    assert worker_messages.decode_task(worker_messages.encode_task(task)) == task


@pytest.mark.slow
@given(st.one_of(st.lists(tasks(at), min_size=2, max_size=4) for at in (st.none(), DURATIONS_S)))
def test_a_batch_reaches_the_worker(batch):
    batch = [task._replace(keeps_empty=batch[0].keeps_empty) for task in batch]
    assert worker_messages.decode_batch(worker_messages.encode_batch(batch)) == batch


@pytest.mark.slow
@given(PLAIN_VALUES, NAMES, st.integers(1, 1000), IDS)
def test_an_answer_reaches_the_client(value, worker, attempts, id):
    answer = WorkerReply(Outcome.ANSWER, value=msgpack.packb(value))
    reply = decode_reply(encode_answer(answer, worker, attempts, (), id))
    assert reply == Reply(200, value, worker=worker, attempts=attempts, id=id)
