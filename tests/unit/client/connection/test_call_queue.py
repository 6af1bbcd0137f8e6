"""Calls wait in the client while the balancer reads none."""

from collections import OrderedDict
from contextlib import closing
from time import monotonic

import zmq

from balancer.client.call import PackedRequest
from balancer.client.connection.call_queue import CallQueue
from balancer.client.connection.connection import Connection
from tests.support.client.connection import advance_until, submit
from tests.support.fakes.fake_balancer import balancing, held, silence
from tests.support.waiting import NEVER_S, wait_until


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


def test_a_program_that_was_suspended_beyond_a_deadline_still_reads_the_answer():
    with balancing(held) as up, closing(Connection(up.address, monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: up.asked)
        connection.advance(resumed_at := call.ends_at + 10)
        up.release()
        wait_until(lambda: connection.advance(resumed_at) or connection.ended)
        assert call.reply().body == 1


def test_a_program_waits_only_as_much_longer_as_it_was_late():
    with balancing(silence) as up, closing(Connection(up.address, monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: up.asked)
        connection.advance(call.ends_at + 1)
        connection.advance(call.ends_at + 2.1)
        assert call.reply().status == 504


def test_a_program_that_is_always_late_waits_longer_only_once():
    with balancing(silence) as up, closing(Connection(up.address, monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: up.asked)
        connection.advance(call.ends_at + 10)
        connection.advance(call.ends_at + 20 + call.timeout_s)
        assert call.reply().status == 504
