"""What clients talk to: messages become events, and endings become replies."""

import errno
import os
import socket
import stat
from contextlib import closing
from dataclasses import fields
from pathlib import Path

import msgpack
import pytest

from balancer.protocol.net.listener import CannotBind
from balancer.protocol.vocabulary import Reason
from balancer.protocol.wire.client_frames import CALL_ID_BYTES
from balancer.protocol.wire.client_request import Header
from balancer.router.clients.open_requests import once_id_digest
from balancer.router.clients.router import MESSAGES_PER_TURN
from balancer.router.core.actions import Forget, Refuse
from balancer.router.core.events import RequestArrived, RequestUnreadable
from tests.support.waiting import wait_until
from tests.unit.router.clients.frontend_loop import LIMITS, Connect, Loop, answer_to

# --- in and out -----------------------------------------------------------------------------------


def test_a_message_becomes_an_event_and_its_answer_goes_back(loop: Loop, connect: Connect) -> None:
    client = connect()
    header = {"timeout_ms": 1500, "try_timeout_ms": 200, "once": True, "priority": 0, "id": "x"}
    client.send_multipart([b"tag", b"", msgpack.packb(header), msgpack.packb("do it")])
    request = loop.arrival()
    assert (request.timeout_s, request.try_timeout_s) == (1.5, 0.2)
    assert (request.once, request.priority) == (True, 0)
    assert request.size_bytes == len(msgpack.packb("do it"))
    assert loop.frontend.open_requests[request.request].payload == msgpack.packb("do it")
    loop.frontend.answer(answer_to(request, "done"))
    loop.frontend.flush()
    *envelope, body = client.recv_multipart()
    assert envelope == [b"tag", b""]
    assert msgpack.unpackb(body) == {
        "status": 200,
        "body": "done",
        "worker": "w-1",
        "attempts": 1,
        "id": "x",
    }


def test_requests_are_numbered_and_answered_in_any_order(loop: Loop, connect: Connect) -> None:
    clients = [connect(), connect()]
    for number, client in enumerate(clients):
        client.send_multipart([b"", msgpack.packb(number)])
    requests = [event for event in loop.read(2) if isinstance(event, RequestArrived)]
    assert len({request.request for request in requests}) == 2
    assert len({request.client for request in requests}) == 2
    for request in reversed(requests):
        loop.frontend.answer(
            answer_to(
                request, msgpack.unpackb(loop.frontend.open_requests[request.request].payload)
            )
        )
    loop.frontend.flush()
    assert [msgpack.unpackb(c.recv_multipart()[-1])["body"] for c in clients] == [0, 1]


def test_a_hello_is_answered_with_run_id_and_limits_and_makes_no_event(
    loop: Loop, connect: Connect
) -> None:
    client = connect()
    client.send_multipart([b"", msgpack.packb({"hello": True, "id": "x"}), b"\xc0"])
    client.send_multipart([b"", msgpack.packb("after")])
    assert loop.frontend.open_requests[loop.arrival().request].payload == msgpack.packb("after")
    loop.frontend.flush()
    body = {
        "life": "cafe",
        "items": True,
        "tags": True,
        "chunks": True,
        "calls": True,
        "unread": True,
        "max_body": LIMITS.max_body_bytes,
        "deadline_ms": LIMITS.deadline_s * 1000,
        "deadline_max_ms": LIMITS.deadline_max_s * 1000,
    }
    welcome = {"status": 200, "body": body, "id": "x"}
    assert msgpack.unpackb(client.recv_multipart()[-1]) == welcome


def test_a_once_request_is_known_by_a_digest_of_its_id(loop: Loop, connect: Connect) -> None:
    client = connect()
    headers = [{"once": True, "id": id} for id in ("x", b"x", "x", "x" * 255)]
    for header in [*headers, {"id": "x"}, {"once": True}]:
        client.send_multipart([b"", msgpack.packb(header), b"\x01"])
    events = [event for event in loop.read(6) if isinstance(event, RequestArrived)]
    text, binary, again, long, *unnamed = [event.id for event in events]
    assert text == again
    assert len({text, binary, long}) == 3
    assert [len(name) for name in (text, binary, long) if name] == [16, 16, 16]
    assert unnamed == [None, None]
    sent = [loop.frontend.open_requests[event.request].header for event in events]
    assert list(map(once_id_digest, sent)) == [event.id for event in events]


def test_an_unreadable_request_becomes_an_event_and_gets_a_400(
    loop: Loop, connect: Connect
) -> None:
    client = connect()
    client.send_multipart([b"", msgpack.packb({"v": 3, "id": "mine"}), b"x"])
    (event,) = loop.read()
    assert isinstance(event, RequestUnreadable)
    assert event.error == "header: the protocol version 'v' must be 1 or 2"
    loop.frontend.refuse(Refuse(event.request, Reason.MALFORMED, detail=event.error))
    loop.frontend.flush()
    reply = msgpack.unpackb(client.recv_multipart()[-1])
    assert (reply["status"], reply["reason"], reply["id"]) == (400, "malformed", "mine")


@pytest.mark.parametrize("envelope", [[], [b"proxy"], [b"two", b"proxies"]])
def test_an_empty_probe_message_is_ignored(
    loop: Loop, connect: Connect, envelope: list[bytes]
) -> None:
    client = connect()
    client.send_multipart([*envelope, b""])
    client.send_multipart([*envelope, b"", msgpack.packb("a request")])
    request = loop.arrival()
    loop.frontend.answer(answer_to(request, "its answer"))
    loop.frontend.flush()
    *returned, body = client.recv_multipart()
    assert returned == [*envelope, b""]
    assert msgpack.unpackb(body)["body"] == "its answer"


def test_a_message_of_ten_thousand_frames_is_refused_as_unreadable(
    loop: Loop, connect: Connect
) -> None:
    for client in (connect(), connect()):
        for _ in range(2):  # a client is met with its first message
            client.send_multipart([b"", *[b"x"] * 10_000])
            (event,) = loop.read()
            assert isinstance(event, RequestUnreadable)
            assert event.error.startswith("too many frames")
            loop.frontend.refuse(Refuse(event.request, Reason.MALFORMED))
            loop.frontend.flush()
            assert client.recv_multipart()[0] == b""


def test_a_turn_reads_a_limited_number_of_messages_and_remembers_the_rest(
    loop: Loop, connect: Connect
) -> None:
    client, other = connect(), connect()
    number = 2 * MESSAGES_PER_TURN + 1
    for n in range(number):
        client.send_multipart([b"", msgpack.packb(n)])
    other.send_multipart([b"", msgpack.packb("me, too")])
    shares: list[int] = []

    def take_share() -> None:
        shares.append(len(loop.turn()))
        assert loop.frontend.router.is_readable >= (shares[-1] == MESSAGES_PER_TURN)

    wait_until(lambda: sum(shares) > number, step=take_share)
    assert sum(shares) == number + 1
    assert max(shares) <= MESSAGES_PER_TURN


def test_a_forgotten_request_leaves_the_open_requests(loop: Loop, connect: Connect) -> None:
    client = connect()
    client.send_multipart([b"", msgpack.packb(1)])
    request = loop.arrival()
    loop.frontend.forget(Forget(request.request))
    with pytest.raises(KeyError):
        loop.frontend.open_requests[request.request]


# --- the address ----------------------------------------------------------------------------------


def another(address: str) -> None:
    """Bind a second frontend there."""
    with closing(Loop()) as loop:
        loop.frontend.bind(address)


def test_a_port_in_use_is_refused_with_the_fix() -> None:
    with closing(Loop()) as loop:
        loop.frontend.bind("tcp://127.0.0.1:*")
        address = loop.frontend.address
        with pytest.raises(CannotBind) as refused:
            another(address)
    assert str(refused.value) == (
        f"cannot bind {address}: {os.strerror(errno.EADDRINUSE)}; "
        "stop the process that uses the address, or give --bind another address"
    )


def test_a_path_that_is_served_is_refused_and_a_dead_one_is_taken_over(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    with socket.socket(socket.AF_UNIX) as served:
        served.bind(str(path))
        served.listen()
        with pytest.raises(CannotBind, match="is in use: give --bind another path"):
            another(f"ipc://{path}")
        assert path.is_socket(), "it is not ours to remove"
    with closing(Loop()) as loop:
        loop.frontend.bind(f"ipc://{path}")
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert not path.exists()


TOO_LARGE_BYTES = 10 * LIMITS.max_body_bytes


@pytest.mark.parametrize("body", ["payload", "header and payload"])
def test_a_request_that_is_too_large_is_its_own_error_alone(
    loop: Loop, connect: Connect, body: str
) -> None:
    client = connect()
    client.send_multipart([b"1st", b"", msgpack.packb("before")])
    frames = {
        "payload": [bytes(TOO_LARGE_BYTES)],
        "header and payload": [msgpack.packb({"id": "mine"}), bytes(TOO_LARGE_BYTES)],
    }[body]
    client.send_multipart([b"2nd", b"", *frames])
    client.send_multipart([b"3rd", b"", msgpack.packb("after")])
    before, too_large, after = loop.read(3)
    assert isinstance(before, RequestArrived)
    assert isinstance(too_large, RequestArrived)
    assert isinstance(after, RequestArrived)
    assert before.client == too_large.client == after.client
    assert before.size_bytes < LIMITS.max_body_bytes < too_large.size_bytes
    loop.frontend.refuse(Refuse(too_large.request, Reason.TOO_LARGE))
    loop.frontend.flush()
    *envelope, answer = client.recv_multipart()
    reply = msgpack.unpackb(answer)
    assert (envelope, reply["status"]) == ([b"2nd", b""], 413)
    assert reply.get("id") == (None if body == "payload" else "mine")
    for request in (before, after):
        loop.frontend.answer(answer_to(request, "as ever"))
    loop.frontend.flush()
    assert [client.recv_multipart()[0] for _ in range(2)] == [b"1st", b"3rd"]


def test_a_file_that_is_no_socket_is_not_replaced_by_one(tmp_path: Path) -> None:
    path = tmp_path / "letter"
    path.write_text("dear all")
    with pytest.raises(CannotBind, match="another path"):
        another(f"ipc://{path}")
    assert path.read_text() == "dear all"


FIELDS_OF_HEADERS = [
    ({}, {}),
    ({"timeout_ms": 1500}, {"timeout_s": 1.5}),
    ({"try_timeout_ms": 200}, {"try_timeout_s": 0.2}),
    ({"once": True, "id": "x"}, {"once": True, "id": once_id_digest(Header(id="x", once=True))}),
    ({"only_lengthens": True}, {"only_lengthens": True}),
    ({"resent": 2}, {"resent": 2}),
    ({"priority": 2}, {"priority": 2}),
    ({"route": "r"}, {"route": "r"}),
    ({"key": "k"}, {"key": "k"}),
    ({"exclusive": True}, {"exclusive": True}),
    ({"outer": "BOOT-7"}, {"outer": 7}),
    ({"item_of": b"map"}, {"is_item": True, "sender": b"map"}),
    ({"by_name": True}, {}),
    ({"module": "jobs"}, {"module": "jobs"}),
    ({"hello": True, "stream": "s"}, {"stream": "s"}),
]
"""Headers, each with the fields of ``RequestArrived`` that it changes."""


def test_each_key_of_a_header_reaches_its_field(loop: Loop, connect: Connect) -> None:
    """A request and a stream are each built from positional arguments, in two places."""
    tag = b"t" * CALL_ID_BYTES
    client, base = connect(), {"size_bytes": 3, "sender": tag, "call": tag}
    for header, changed in FIELDS_OF_HEADERS:
        header = {**header, "outer": f"{loop.frontend._boot}-7"} if "outer" in header else header
        as_stream = {"hello": True, "stream": "s"}, {"stream": "s"}
        for keys, more in [({}, {})] if "item_of" in header else [({}, {}), as_stream]:
            client.send_multipart([tag, b"", msgpack.packb(header | keys), msgpack.packb("ab")])
            event = loop.arrival()
            assert event == RequestArrived(event.request, event.client, **base | changed | more)
    tested = {name for _, changed in FIELDS_OF_HEADERS for name in changed}
    assert {"request", "client", *base, *tested} == {one.name for one in fields(RequestArrived)}
