"""Clients come and go: each gets its own answers, and the core hears who has left."""

import os
import socket
import threading
from contextlib import closing

import msgpack
import pytest

from balancer.protocol.net.listener import PATH_CHECK_INTERVAL_S
from balancer.router.clients import router
from balancer.router.core.events import ClientGone, RequestArrived, RequestCancelled
from tests.support.fakes.zmtp_dealer import GREETING, READY, encode_message, greet
from tests.support.processes import descriptors
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.router.clients.frontend_loop import Loop, body_from

REQUEST = [b"", msgpack.packb(1)]


def raw_client(loop, data=b""):
    raw = socket.socket(socket.AF_UNIX)
    raw.settimeout(PATIENCE_S)
    raw.connect(loop.frontend.address.removeprefix("ipc://"))
    raw.sendall(data)
    return raw


def receives(raw, wanted):
    """Return False if the connection ends first."""
    data = b""
    try:
        while wanted not in data and (chunk := raw.recv(4096)):
            data += chunk
    except ConnectionResetError:
        return False
    return wanted in data


def ask(loop, client):
    client.send_multipart(REQUEST)
    return loop.arrival()


def test_a_client_that_leaves_is_reported_once_and_forgotten(loop, connect):
    leaving, staying = connect(), connect()
    first, second = ask(loop, leaving), ask(loop, staying)
    leaving.close(0)
    assert loop.read() == [ClientGone(first.client)]
    assert ask(loop, staying).client == second.client
    assert [one.id for one in loop.frontend.router.clients.values()] == [second.client]
    loop.assert_idle()


def test_a_reply_to_a_client_that_left_is_counted_as_undelivered(loop, connect):
    request = ask(loop, leaving := connect())
    leaving.close(0)
    loop.read()
    loop.answer(request, "too late")
    assert (loop.frontend.replies_undelivered, loop.refusals) == (1, [])


def test_a_client_that_left_before_it_was_read_is_gone_after_its_last_message(
    loop, connect, monkeypatch
):
    monkeypatch.setattr(router, "MESSAGES_PER_TURN", 1)
    request = b"\x01\0" + b"\0\x01x"
    cancel = msgpack.packb({"hello": True, "cancel": True})
    with raw_client(loop, GREETING) as raw:
        assert receives(raw, b"ROUTER")
        raw.sendall(READY + request * 2 + b"\x01\0" + bytes([1, len(cancel)]) + cancel + b"\0\x01x")
        raw.shutdown(socket.SHUT_WR)
        assert not receives(raw, b"anything")
    events = loop.read(5)
    kinds = [RequestArrived, RequestArrived, RequestCancelled, RequestCancelled, ClientGone]
    assert [type(event) for event in events] == kinds
    assert events[0].client == events[-1].client


def test_a_client_that_leaves_without_a_message_causes_no_event(loop, connect):
    raw_client(loop).close()
    ask(loop, connect())
    loop.assert_idle()


def test_a_request_that_arrives_before_a_reply_is_sent_is_not_overlooked(loop, connect):
    """The send consumes the signal of the socket's descriptor."""
    first = ask(loop, client := connect())
    loop.assert_idle()
    client.send_multipart(REQUEST)
    loop.wait_for_signal()
    loop.answer(first, "first")
    assert loop.arrival().client == first.client


def test_clients_are_served_after_the_file_of_the_socket_was_removed(loop, connect):
    ask(loop, early := connect())
    os.unlink(loop.frontend.address.removeprefix("ipc://"))
    loop.skip(PATH_CHECK_INTERVAL_S)
    for client in (connect(), early):
        loop.answer(ask(loop, client), "served")
        assert body_from(client) == "served"


@pytest.mark.slow
def test_closing_ends_although_clients_leave_just_then_with_unsent_replies(tmp_path):
    """This is a race between libzmq's threads, so it takes many rounds."""
    for _ in range(30):
        loop = Loop()
        loop.frontend.bind(f"ipc://{tmp_path}/clients")
        clients = [raw_client(loop) for _ in range(20)]
        for raw in clients:
            greet(raw)
            raw.sendall(encode_message(REQUEST) * 2)
        for request in loop.read(2 * len(clients)):
            loop.answer(request, bytes(300_000))  # more than the kernel takes
        closer = threading.Thread(target=loop.close, daemon=True)
        closer.start()
        for raw in clients:
            raw.close()
        closer.join(PATIENCE_S)
        assert not closer.is_alive()


# --- names ----------------------------------------------------------------------------------------


NAMES = pytest.mark.parametrize("name", [b"me", b"\0\0\0\7", b"\0\0\0\0\7"], ids=bytes.hex)
"""The last has the form of the ids that libzmq makes up."""


def ready_as(name):
    identity = b"\x08Identity" + len(name).to_bytes(4) + name
    return READY[:1] + bytes([READY[1] + len(identity)]) + READY[2:] + identity


@NAMES
@pytest.mark.parametrize("is_noticed", [True, False], ids=["noticed", "not yet noticed"])
def test_a_new_connection_of_the_same_name_gets_no_earlier_answer(loop, connect, is_noticed, name):
    old = ask(loop, first := connect(routing_id=name))
    first.close(0)
    if is_noticed:
        assert loop.read() == [ClientGone(old.client)]
    else:
        loop.wait_for_signal(urgent_only=True)
        loop.answer(old, "old")
    (second := connect(routing_id=name)).send_multipart(REQUEST)
    new = loop.read(1 if is_noticed else 2)
    [new] = [event for event in new if isinstance(event, RequestArrived)]
    assert new.client != old.client
    if is_noticed:
        loop.answer(old, "old")
    loop.answer(new, "new")
    assert body_from(second) == "new"


def test_an_unread_request_is_not_taken_for_that_of_the_next_connection(loop):
    """The next connection gets the same descriptor, and may then take the same name."""
    with socket.socket(socket.AF_UNIX) as successor, raw_client(loop) as raw:
        greet(raw)
        raw.sendall(b"\x01\0" + b"\0\x01x")
        open_descriptors = descriptors()
        raw.shutdown(socket.SHUT_WR)
        wait_until(lambda: descriptors() != open_descriptors)
        successor.connect(loop.frontend.address.removeprefix("ipc://"))
        assert successor.recv(1) == b"\xff"
        request, gone = loop.read(2)
        assert gone == ClientGone(request.client)


@NAMES
def test_a_name_is_not_taken_from_a_client_that_waits(loop, connect, name):
    request = ask(loop, waiting := connect(routing_id=name))
    with raw_client(loop, GREETING) as intruder:
        assert receives(intruder, b"ROUTER")
        intruder.sendall(ready_as(name) + b"\x04\x07\x04PING\0\0")
        assert receives(intruder, b"PONG")
        loop.assert_idle()
        loop.answer(request, "mine")
        assert body_from(waiting) == "mine"


@NAMES
def test_a_name_is_taken_from_a_client_that_does_not_wait(loop, connect, name):
    old = ask(loop, first := connect(routing_id=name, reconnect_ivl=-1))
    loop.answer(old, "old")
    assert body_from(first) == "old"
    (second := connect(routing_id=name)).send_multipart(REQUEST)
    new, gone = loop.read(2)
    assert gone == ClientGone(old.client)
    loop.answer(new, "new")
    assert body_from(second) == "new"


@NAMES
def test_the_log_says_once_that_a_client_has_set_an_identity(loop, connect, name):
    ask(loop, connect())
    assert loop.refusals == []
    for one in name, name + b"2":
        ask(loop, connect(routing_id=one))
        [line] = loop.refusals
        assert "ZMQ_IDENTITY" in line


def test_no_id_that_libzmq_has_made_up_counts_as_a_name(loop, connect):
    early = connect()
    for _ in range(20):
        ask(loop, connect())
    ask(loop, early)
    assert [one.is_named for one in loop.frontend.router.clients.values()] == [False] * 21


# --- ZMTP 1 ---------------------------------------------------------------------------------------


def test_a_client_of_zmtp_1_keeps_its_id_although_it_is_forgotten_while_idle(loop):
    request = b"\x01\x01" + b"\x02\0x"
    with raw_client(loop, b"\x01\0" + request) as raw:
        first = loop.arrival()
        loop.answer(first, "served")
        assert receives(raw, b"served")
        raw_client(loop).close()
        wait_until(lambda: not loop.frontend.router.clients, step=loop.quiet_turn)
        raw.sendall(request)
        assert loop.arrival().client == first.client


def test_the_name_of_a_client_of_zmtp_1_is_not_taken_for_the_id_of_another(loop, connect):
    other = ask(loop, connect())
    name = bytes([len(other.client) + 1, 0]) + other.client
    with raw_client(loop, name + b"\x01\x01" + b"\x02\0x"):
        assert loop.arrival().client != other.client


# --- too many connections -------------------------------------------------------------------------


def test_a_surplus_connection_is_ended_and_a_later_one_takes_a_free_place(tmp_path, connect):
    with closing(Loop(connections_max=2)) as loop:
        loop.frontend.bind(f"ipc://{tmp_path}/few")
        leaving, staying = connect(loop.frontend.address), connect(loop.frontend.address)
        requests = ask(loop, leaving), ask(loop, staying)
        with raw_client(loop) as surplus, raw_client(loop) as another:
            wait_until(lambda: loop.full_at, step=loop.quiet_turn)
            assert not receives(surplus, b"anything")
            assert another.recv(1) == b"\xff"
            loop.settle()
        assert loop.full_at == [2]
        leaving.close(0)
        assert loop.read() == [ClientGone(requests[0].client)]
        newcomer = connect(loop.frontend.address)
        for client, request in (staying, requests[1]), (newcomer, ask(loop, newcomer)):
            loop.answer(request, "served")
            assert body_from(client) == "served"
