"""How a client's message cancels a request: which one, and what the client gets for an answer."""

from typing import Any

import msgpack
import zmq

from balancer.router.core.events import RequestArrived, RequestCancelled
from tests.unit.router.clients.frontend_loop import Connect, Loop


def send(client: zmq.Socket[bytes], *envelope: bytes, **header: Any) -> None:
    client.send_multipart([*envelope, b"", msgpack.packb(header), msgpack.packb(None)])


def test_a_request_is_cancelled_by_its_id_and_the_reply_is_that_of_a_hello(
    loop: Loop, connect: Connect
) -> None:
    client, other = connect(), connect()
    for number in range(3):
        send(client, id=number.to_bytes())
    send(other, id=b"\1")
    arrived = {(event.client, event.request) for event in loop.read(4)}  # type: ignore[union-attr]
    send(client, hello=True, cancel=True, id=b"\1")
    (cancelled,) = loop.read()
    assert isinstance(cancelled, RequestCancelled)
    kept = loop.frontend.open_requests[cancelled.request]
    assert kept.header.id == b"\1"
    assert (kept.client.id, cancelled.request) in arrived
    loop.frontend.flush()
    answer = msgpack.unpackb(client.recv_multipart()[-1])
    assert (answer["id"], answer["body"]["life"]) == (b"\1", "cafe")


def test_requests_without_an_id_are_told_apart_by_their_envelopes(
    loop: Loop, connect: Connect
) -> None:
    client = connect()
    for envelope in (b"a", b"b", b"c"):
        send(client, envelope, timeout_ms=1000)
    requests = [event.request for event in loop.read(3)]  # type: ignore[union-attr]
    send(client, b"c", hello=True, cancel=True)
    assert loop.read() == [RequestCancelled(requests[2])]


def test_a_request_that_is_read_together_with_its_cancellation_arrives_first(
    loop: Loop, connect: Connect
) -> None:
    client = connect()
    send(client, b"first")
    loop.arrival()
    for envelope in (b"a", b"b"):
        send(client, envelope)
        send(client, envelope, hello=True, cancel=True)
    events = loop.read(4)
    for number, event in enumerate(events):
        if isinstance(event, RequestCancelled):
            earlier = [one for one in events[:number] if isinstance(one, RequestArrived)]
            assert event.request in [one.request for one in earlier]


def test_a_hello_cancels_nothing_and_neither_does_an_unknown_id(
    loop: Loop, connect: Connect
) -> None:
    client = connect()
    send(client, id="mine")
    loop.arrival()
    send(client, hello=True, id="mine")
    send(client, hello=True, cancel=True, id="another")
    send(client, hello=True, cancel="yes", id="mine")
    send(client, id="last")
    assert isinstance(loop.arrival(), RequestArrived)
