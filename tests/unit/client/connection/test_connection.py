"""One connection and its pauses, with a clock that the test sets."""

from contextlib import closing
from time import monotonic

import pytest

from balancer.client.call import GRACE_S, PackedRequest
from balancer.client.connection.connection import Connection
from balancer.protocol.vocabulary import Reason
from tests.support.client.connection import advance_until, reply_at_the_deadline, submit
from tests.support.fakes.fake_balancer import balancing, refused, silence
from tests.support.waiting import NEVER_S, wait_until


def drains(asked):
    return refused(Reason.DRAINING)


def test_a_silent_balancer_costs_the_timeout_and_no_more():
    with balancing(silence) as up, closing(Connection(up.address, monotonic())) as connection:
        call = connection.submit(PackedRequest(b"\1", NEVER_S), None, now := monotonic())
        advance_until(connection, lambda: call.is_sent)
        connection.advance(now + NEVER_S + GRACE_S - 0.01)
        assert connection.next_deadline() == now + NEVER_S + GRACE_S
        assert not connection.ended
        assert reply_at_the_deadline(connection, call).reason == "deadline"


def test_a_cancellation_is_sent_although_its_socket_is_retired_first():
    def answer(asked):
        return drains(asked) if asked.payload == 2 else None

    with (
        balancing(answer) as up,
        closing(Connection(up.address, 0.0)) as connection,
    ):
        accepted = connection.submit(PackedRequest(b"\1", NEVER_S, cancel_kills=True), None, 0.0)
        wait_until(lambda: connection.advance(0.0) or up.asked)
        connection.submit(PackedRequest(b"\2", NEVER_S), None, 0.0)
        connection.advance(0.0)
        wait_until(connection.has_news)  # the refusal is still unread
        connection.cancel(accepted)
        assert wait_until(lambda: connection.advance(0.0) or up.cancelled) == [1]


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


@pytest.mark.slow
def test_a_call_lost_with_a_balancer_may_have_run_although_the_next_one_drains():
    with balancing(silence) as first, closing(Connection(first.address, monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: first.asked)
        first.stop()
        with balancing(drains, first.port):
            advance_until(connection, lambda: call.refusal and not call.is_sent)
            reply = reply_at_the_deadline(connection, call)
    assert (reply.reason, reply.may_have_run) == ("draining", True)


@pytest.mark.slow
def test_one_stop_costs_a_call_only_one_of_its_three_losses():
    """The stop cuts the call off, and then ends the client's next connection without reading it."""

    def cuts_off_and_reads_no_more(asked):
        stopping._answers_hello = False
        return refused(Reason.DRAINING, may_have_run=True) if len(stopping.asked) == 1 else None

    with (
        balancing(silence) as killed,
        closing(Connection(killed.address, monotonic())) as connection,
    ):
        call = submit(connection)
        advance_until(connection, lambda: killed.asked)
        killed.stop()
        with balancing(cuts_off_and_reads_no_more, killed.port) as stopping:
            advance_until(connection, lambda: len(stopping.asked) + stopping.hellos == 3)
        with balancing(port=killed.port):
            advance_until(connection, lambda: call.answer is not None)
    assert call.reply().status == 200
