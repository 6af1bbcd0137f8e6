"""Lost attempts are passed on with later requests, as many as fit into each header."""

import msgpack
import pytest

from balancer.protocol.vocabulary import AttemptFailure, Reason, WorkerId
from balancer.protocol.wire.client_request import Header
from balancer.protocol.wire.size_limits import ROUTE_CHARACTERS_MAX
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.trace_context import lost_attempts_in
from balancer.protocol.wire.worker_messages import (
    decode_batch,
    decode_task,
    encode_batch,
    encode_task,
)
from balancer.router.clients.open_requests import ClientRequest
from balancer.router.core.actions import AttemptFailed, Refuse
from balancer.router.reports.lost_attempts import WAITING_MAX, LostAttempts

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
LONGEST = {"traceparent": PARENT, "tracestate": "a" * 512}
LONGEST_ROUTE = "\N{SNAKE}" * ROUTE_CHARACTERS_MAX
LONGEST_ID = "x" * 150
WORKER = WorkerId("jobs-1", 1)


def wire(trace):
    return msgpack.unpackb(msgpack.packb(trace))


def after_deaths(count, route):
    """Return the state after so many requests were lost and refused, and a new request."""
    traced = ClientRequest(None, b"", Header(route=route, parent=LONGEST), b"\x01")
    requests = {}
    lost = LostAttempts(requests, lambda number: f"{number:0150}", lambda worker: worker)
    for number in range(count):
        requests[number] = traced
        lost.trace_for(number, has_room=False)
        ends = [
            AttemptFailed(WORKER, number, 1, AttemptFailure.DIED, 1.0),
            Refuse(number, Reason.EXHAUSTED),
        ]
        lost.record(0.0, None, ends)
        del requests[number]
    requests[count] = traced
    return lost, count


@pytest.mark.parametrize("route", [None, LONGEST_ROUTE], ids=["no route", "longest route"])
def test_many_lost_attempts_are_spread_over_the_following_requests(route):
    lost, request = after_deaths(100, route)
    recorded = []
    while "lost" in (trace := lost.trace_for(request)):
        task = decode_task(
            encode_task(Task(b"\x01", LONGEST_ID, 1, 1.0, 1.0, route=route, trace=trace))
        )
        recorded += [int(one.request) for one in lost_attempts_in(task.trace)]
    assert sorted(recorded) == [*range(100)]


@pytest.mark.slow
def test_only_the_latest_lost_attempts_wait():
    lost, _ = after_deaths(WAITING_MAX + 5, None)
    traces = iter(lost.trace_for_ping, None)
    numbers = [int(one.request) for trace in traces for one in lost_attempts_in(wire(trace))]
    assert sorted(numbers) == [*range(5, WAITING_MAX + 5)]


@pytest.mark.parametrize(("route", "has_traces"), [("short", True), (LONGEST_ROUTE, False)])
def test_a_batch_is_delivered_even_if_its_traces_do_not_fit(route, has_traces):
    lost, request = after_deaths(100, route)
    task = Task(b"\x01", LONGEST_ID, 1, 1.0, 1.0, route=route)
    traces = [lost.trace_for(request, has_room=place == 0) for place in range(64)]
    tasks = decode_batch(encode_batch([task._replace(trace=trace) for trace in traces]))
    assert [bool(task.trace) for task in tasks] == [has_traces] * 64
