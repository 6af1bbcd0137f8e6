"""A client goes on to the next address if the first does not serve it."""

import socket

import pytest

from balancer.client import Client
from balancer.client.connection.dialer import FORGET_DRAINING_S, ReconnectPolicy
from tests.support.fakes.fake_balancer import balancing
from tests.support.ports import free_address
from tests.support.waiting import NEVER_S


def test_the_next_address_is_asked_where_nobody_listens_or_a_balancer_dies() -> None:
    with balancing() as first, balancing() as second:
        nobody = free_address()
        with Client([nobody, first.address, second.address]) as client:
            assert client.call(1) == 1
            assert len(first.asked) == 1
            first.stop()
            assert client.call(2) == 2
            assert [asked.payload for asked in second.asked] == [2]


@pytest.mark.slow
def test_a_listener_that_does_not_speak_is_left_for_the_next_address() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as mute,
        balancing() as up,
        Client([f"tcp://127.0.0.1:{mute.getsockname()[1]}", up.address]) as client,
    ):
        assert client.call(1) == 1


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
