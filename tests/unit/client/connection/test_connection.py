"""One connection and its pauses, with a clock that the test sets."""

from collections import OrderedDict
from contextlib import closing
from time import monotonic

import pytest
import zmq

from balancer.client.call import GRACE_S, PackedRequest
from balancer.client.connection.call_queue import CallQueue
from balancer.client.connection.connection import Connection
from balancer.client.connection.dial_and_reconnect import FORGET_DRAINING_S, ReconnectPolicy
from balancer.core.events import Reason
from tests.support.client.connection import advance_until, reply_at_the_deadline, submit
from tests.support.fakes.fake_balancer import balancing, refused, silence
from tests.support.waiting import NEVER_S


def drains(asked):
    return refused(Reason.DRAINING)


def test_a_silent_balancer_costs_the_timeout_and_no_more():
    with balancing(silence) as up, closing(Connection(up.address, monotonic())) as connection:
        call = connection.submit(PackedRequest(b"\1", NEVER_S), None, now := monotonic())
        advance_until(connection, lambda: call.is_sent)
        assert connection.next_deadline() == now + NEVER_S + GRACE_S
        connection.advance(now + NEVER_S)
        assert not connection.ended
        assert reply_at_the_deadline(connection, call).reason == "deadline"


def test_once_that_waits_for_its_cluster_ends_with_its_time():
    with balancing(silence) as up, closing(Connection(up.address, monotonic())) as connection:
        call = submit(connection, once=True)
        advance_until(connection, lambda: up.asked)
        up.stop()
        advance_until(connection, lambda: call.losses)
        assert not connection.ended
        reply = reply_at_the_deadline(connection, call)
    assert (reply.reason, reply.may_have_run) == ("connection_lost", True)


@pytest.mark.parametrize("is_gone", [False, True])
def test_a_refused_call_ends_as_draining_if_no_new_balancer_comes_in_time(is_gone):
    with balancing(drains) as up, closing(Connection(up.address, monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: call.refusal and not call.is_sent)
        if is_gone:
            up.stop()
            generation = connection.generation
            advance_until(connection, lambda: connection.generation > generation + 1)
        reply = reply_at_the_deadline(connection, call)
    assert reply.reason == "draining"
    assert is_gone or not reply.may_have_run  # it may have been on its way when the balancer ended


def test_a_call_lost_with_a_balancer_may_have_run_although_the_next_one_drains():
    with balancing(silence) as first, closing(Connection(first.address, monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: first.asked)
        first.stop()
        with balancing(drains, first.port):
            advance_until(connection, lambda: call.refusal and not call.is_sent)
            reply = reply_at_the_deadline(connection, call)
    assert (reply.reason, reply.may_have_run) == ("draining", True)


def test_calls_wait_in_the_client_while_the_balancer_reads_none(tmp_path):
    with zmq.Context() as context, context.socket(zmq.ROUTER) as nobody_reads:
        nobody_reads.rcvhwm, nobody_reads.linger = 1, 0
        nobody_reads.bind(address := f"ipc://{tmp_path}/balancer")
        with closing(Connection(address, monotonic())) as connection:
            request = PackedRequest(bytes(1000), NEVER_S)
            calls = [connection.submit(request, None, monotonic()) for _ in range(10_000)]
            advance_until(connection, lambda: calls[0].is_sent)
            assert not calls[-1].is_sent
            assert not calls[-1].may_have_run


def test_calls_that_have_left_the_queue_cost_nothing_more():
    """A plain dict would scan all removed entries to find its first."""
    queue = CallQueue()
    assert isinstance(queue.unsent, OrderedDict)
    queue.reset([])
    assert isinstance(queue.unsent, OrderedDict)


def test_the_loss_of_an_old_connection_costs_no_pause():
    policy = ReconnectPolicy(NEVER_S, now=0.0)
    policy.schedule(0.0)
    assert policy.next_at > 0.0
    policy.schedule(1.0)
    assert policy.next_at == 1.0


def test_the_pauses_after_refusals_of_a_stopping_cluster_grow():
    policy = ReconnectPolicy(NEVER_S, now=0.0)
    for longest_s in (0.0, 0.1, 0.2, 0.4, 0.8, 1.0, 1.0):
        policy.schedule_after_refusal(0.0)
        assert longest_s / 2 <= policy.next_at <= longest_s
    policy.schedule_after_refusal(later := FORGET_DRAINING_S + 1)
    assert policy.next_at == later
