"""What a client does while its caller is away, and when it is closed."""

from contextlib import closing
from time import monotonic

import pytest

from balancer.client import Client
from balancer.client.call import LOSSES_MAX, PackedRequest
from balancer.client.connection import thread_connection
from balancer.client.connection.addresses import Target
from balancer.client.connection.connection import Connection
from tests.support.client.connection import advance_until, submit
from tests.support.fakes.fake_balancer import answered, balancing, held
from tests.support.waiting import NEVER_S, wait_until
from tests.unit.client.connection.plain_router import router


def connection_of(client):
    return client._balancer_connections.of_process()._connection


def answer_next(socket):
    *envelope, _, _ = socket.recv_multipart()
    socket.send_multipart([*envelope, answered("answer")])


@pytest.mark.slow
def test_once_is_not_sent_on_a_connection_that_ended_behind_an_unread_reply():
    with balancing(held) as first, Client(first.address) as client:
        client.call("quick")
        assert client.send("late", timeout=0.01).status == 504
        first.wait_for(2)
        first.release()
        first.stop(flush=True)
        monitor = connection_of(client)._dealer._monitor
        wait_until(monitor.has_news, what="libzmq's report of the disconnect")
        with balancing(port=first.port):
            assert client.call("pay", once=True) == "pay"


@pytest.mark.slow
def test_a_map_sends_and_reads_while_its_caller_is_away():
    large = bytes(8_000_000)
    with (
        balancing() as up,
        Client(up.address, timeout=NEVER_S) as client,
    ):

        def payloads():
            yield from [large] * 3
            wait_until(lambda: not connection_of(client).is_busy, what="the replies")

        assert list(client.map(payloads())) == [large] * 3


def test_a_request_that_was_collected_for_a_burst_is_sent_while_the_caller_is_away(monkeypatch):
    monkeypatch.setattr(thread_connection, "BURST_S", NEVER_S)
    with (
        balancing() as up,
        closing(thread_connection.SharedConnection(Target(up.address))) as connection,
    ):
        request, waiter = PackedRequest(b"\1", NEVER_S), thread_connection.Waiter()
        waiter.inbox.put(connection.exchange(request))  # a reply that the caller has not handled
        connection.submit(request, waiter)
        up.wait_for(2)


def test_a_reply_that_waited_while_the_client_could_not_read_is_not_timed_out():
    """The test is the clock: it jumps past the deadline, as after C code that held the GIL."""
    with router() as (socket, address), closing(Connection(address, 0.0)) as connection:
        call = connection.submit(PackedRequest(b"\x01", 1.0), None, 0.0)
        wait_until(lambda: socket.poll(0), step=lambda: connection.advance(0.0))
        answer_next(socket)
        wait_until(connection.has_news)
        connection.advance(10.0)
        assert call.answer == answered("answer")


def test_closing_keeps_a_reply_that_has_arrived_but_was_not_read():
    with router() as (socket, address):
        now = monotonic()
        with closing(Connection(address, now)) as connection:
            call = connection.submit(PackedRequest(b"\x01", NEVER_S), None, now)
            wait_until(lambda: socket.poll(0), step=lambda: connection.advance(now))
            answer_next(socket)
            wait_until(connection.has_news)
    assert call.answer == answered("answer")


def test_closing_delivers_the_last_cancellation():
    with router() as (socket, address):
        with closing(Connection(address, 0.0)) as connection:
            call = connection.submit(PackedRequest(b"\x01", NEVER_S), None, 0.0)
            wait_until(lambda: socket.poll(0), step=lambda: connection.advance(0.0))
            # Keep libzmq's thread busy, so that it has not written the cancellation at the close.
            for _ in range(20):
                assert call.dealer.send([bytes(5000)] * 10)
            connection.cancel(call)
            connection.advance(0.0)
        messages = [socket.recv_multipart() for _ in range(22)]
    assert messages[-1][1:] == call.cancel_frames()


def test_connections_that_end_right_after_the_handshake_cost_a_call_only_one_loss():
    with router() as (socket, address), closing(Connection(address, monotonic())) as connection:
        call = submit(connection)
        for _ in range(LOSSES_MAX + 1):
            advance_until(connection, lambda: socket.poll(0))
            socket.recv_multipart()
            connection._dealer.is_broken = True
            assert call.answer is None
    assert call.losses == 1
