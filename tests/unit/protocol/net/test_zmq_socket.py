"""Watching sockets: news that libzmq's descriptor swallows, and connections that come and go."""

import select
from collections.abc import Iterator

import pytest
import zmq

from balancer.protocol.net.zmq_socket import Monitor, has_message
from tests.support.processes import descriptors
from tests.support.waiting import PATIENCE_S, wait_until

Context = zmq.Context[zmq.Socket[bytes]]


@pytest.fixture
def context() -> Iterator[Context]:
    with zmq.Context() as context:
        yield context


def wait_for(monitor: Monitor, event: int) -> int:
    """Read the monitor until it tells of this event; returns the event's value."""
    values = wait_until(
        lambda: [value for told, value in monitor.read() if told == event],
        what=f"event {event}",
        step=lambda: select.select([monitor.fileno()], [], [], 0.1),
    )
    return values[0]


def test_a_message_is_seen_although_the_descriptor_is_silent(context: Context) -> None:
    """What a send swallows: the descriptor's news of a message that came before it."""
    with context.socket(zmq.DEALER) as one, context.socket(zmq.DEALER) as other:
        one.bind("inproc://pair")
        other.connect("inproc://pair")
        assert not has_message(one)
        other.send(b"1")
        other.send(b"2")
        one.send(b"a send")
        assert has_message(one)
        assert one.recv(zmq.NOBLOCK) == b"1"
        assert has_message(one)
        assert one.recv(zmq.NOBLOCK) == b"2"
        assert not has_message(one)


def test_monitor_events_carry_the_descriptor_of_their_connection(context: Context) -> None:
    with context.socket(zmq.ROUTER) as router, context.socket(zmq.DEALER) as dealer:
        monitor = Monitor(context, router, zmq.EVENT_ACCEPTED | zmq.EVENT_DISCONNECTED)
        router.bind("tcp://127.0.0.1:*")
        dealer.connect(router.getsockopt_string(zmq.LAST_ENDPOINT))
        accepted = wait_for(monitor, zmq.EVENT_ACCEPTED)
        dealer.close(0)
        assert wait_for(monitor, zmq.EVENT_DISCONNECTED) == accepted > 2
        monitor.close()


def test_only_the_events_that_were_asked_for_are_told(context: Context) -> None:
    with context.socket(zmq.ROUTER) as router, context.socket(zmq.DEALER) as dealer:
        monitor = Monitor(context, router, zmq.EVENT_DISCONNECTED)
        router.bind("tcp://127.0.0.1:*")
        dealer.connect(router.getsockopt_string(zmq.LAST_ENDPOINT))
        dealer.send(b"hello")
        assert router.poll(int(PATIENCE_S * 1000))
        assert list(monitor.read()) == []
        monitor.close()


def test_closed_monitors_leak_no_descriptors(context: Context) -> None:
    """Their addresses never collide, and closing one blocks nobody."""
    with context.socket(zmq.ROUTER) as router:
        router.bind("tcp://127.0.0.1:*")
        address = router.getsockopt_string(zmq.LAST_ENDPOINT)

        def cycle() -> None:
            with context.socket(zmq.DEALER) as dealer:
                monitor = Monitor(context, dealer, zmq.EVENT_ALL)
                dealer.connect(address)
                wait_for(monitor, zmq.EVENT_HANDSHAKE_SUCCEEDED)
                monitor.close()

        cycle()
        before = descriptors()
        for _ in range(20):
            cycle()
        wait_until(lambda: descriptors() <= before + 3, what="libzmq has closed its descriptors")
