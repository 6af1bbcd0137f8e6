"""A signal handler raises while the socket of a client reads the first frame of an answer."""

from contextlib import closing

import pytest
import zmq

from balancer.client.connection.libzmq_dealer import LibzmqDealer
from tests.support.client.alarms import Interrupted
from tests.support.waiting import wait_until

ANSWER = [b"id", b"", b"answer"]


@pytest.fixture
def dealer():
    """It has an unread answer."""
    with zmq.Context() as context, context.socket(zmq.DEALER) as balancer:
        balancer.linger = 0
        balancer.bind("inproc://balancer")
        with closing(LibzmqDealer(context, "inproc://balancer", None)) as dealer:
            balancer.send_multipart(ANSWER)
            wait_until(lambda: dealer.has_news(wants_to_send=False))
            yield dealer


def interrupt_reading(dealer, *, loses_frame):
    receive = dealer._recv

    def interrupted(flags):
        dealer._recv = receive
        if loses_frame:
            receive(flags)
        raise Interrupted

    dealer._recv = interrupted
    with pytest.raises(Interrupted):
        list(dealer.messages())


def test_an_interrupt_before_the_first_frame_loses_nothing(dealer):
    interrupt_reading(dealer, loses_frame=False)
    assert list(dealer.messages()) == [ANSWER]
    assert not dealer.is_broken


def test_an_interrupt_that_loses_the_id_of_an_answer_breaks_the_connection(dealer):
    interrupt_reading(dealer, loses_frame=True)
    assert list(dealer.messages()) == []
    assert dealer.is_broken
