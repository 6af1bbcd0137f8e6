"""A client with an identity gets what is its own when it comes back, and nothing else."""

import select
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import msgpack
import pytest
import zmq

from balancer.core.actions import Refuse
from balancer.core.default_limits import Limits
from balancer.core.events import ClientGone, RequestArrived
from balancer.core.vocabulary import Reason
from balancer.server.clients import returning_clients
from balancer.wire.zmtp.zmtp_frames import FRAMING, OLD_FRAMING, Decoder, encode_command
from tests.support.fakes.zmtp_dealer import GREETING
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.unit.server.clients.frontend_loop import Loop, answer_to

SIGNATURE = GREETING[:10]
LIMITS = Limits(max_body_bytes=2_000_000, deadline_s=NEVER_S, deadline_max_s=NEVER_S)


def greeting(version: int, identity: bytes, is_req: bool = False) -> bytes:
    """All that a DEALER or a REQ socket says before its first message."""
    if version == 1:
        return bytes([len(identity) + 1, 0]) + identity
    if version == 2:
        return SIGNATURE + bytes([1, 3 if is_req else 5, 0, len(identity)]) + identity
    named = b"\x08Identity" + len(identity).to_bytes(4, "big") + identity
    socket_type = b"\x03REQ" if is_req else b"\x06DEALER"
    return GREETING + encode_command(b"READY", b"\x0bSocket-Type\0\0\0" + socket_type + named)


class Client:
    """A DEALER whose connection can be cut at any byte; it reads when it is told to."""

    def __init__(
        self,
        loop: Loop,
        identity: bytes,
        version: int = 3,
        is_req: bool = False,
        stalls: bool = False,
    ) -> None:
        self._loop = loop
        self._framing = OLD_FRAMING if version == 1 else FRAMING
        self._greeting = greeting(version, identity, is_req)
        self._heard_greeting_bytes = {1: 10, 2: 14, 3: 64 + 43}[version]
        self._connect(stalls)

    def greet(self) -> None:
        self._socket.sendall(self._greeting)

    def _connect(self, stalls: bool = False) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(PATIENCE_S)
        self._socket.connect(self._loop.frontend.address.removeprefix("ipc://"))
        if not stalls:
            self.greet()
        self._decoder = Decoder(self._framing, 10_000_000, 11)
        self._skipped_bytes = 0
        self.replies: list[dict[str, Any]] = []

    def send(self, payload: Any, **header: Any) -> None:
        frames = [b"tag", b"", msgpack.packb(header), msgpack.packb(payload)]
        write = self._framing.write
        self._socket.sendall(b"".join(write(n < 3, len(f)) + f for n, f in enumerate(frames)))

    def ask(self, payload: Any = "question", **header: Any) -> RequestArrived:
        self.send(payload, **header)
        return self._loop.arrival()

    def read(self, number: int) -> list[Any]:
        """Wait until there are so many replies; their bodies, or the reasons of the errors."""

        def read_more() -> None:
            self._loop.frontend.flush()
            self._loop.quiet_turn()
            # A socket is writable again only after most of its buffer has been read.
            while len(self.replies) < number and self.read_some():
                pass

        wait_until(lambda: len(self.replies) >= number, what=f"{number} replies", step=read_more)
        return [reply.get("body", reply.get("reason")) for reply in self.replies]

    def read_some(self, most_bytes: int = 1 << 16) -> bool:
        """What is here; False if there is nothing."""
        if not select.select([self._socket], [], [], 0)[0]:
            return False
        data = self._socket.recv(most_bytes)
        skipped = data[: self._heard_greeting_bytes - self._skipped_bytes]
        self._skipped_bytes += len(skipped)
        self._decoder.feed(data[len(skipped) :])
        for frames, _ in self._decoder.take(1_000):
            assert frames[:2] == [b"tag", b""]
            self.replies.append(msgpack.unpackb(frames[-1]))
        return bool(data)

    def wait_for_ping(self) -> None:
        def step() -> None:
            self._loop.quiet_turn()
            self.read_some()

        wait_until(lambda: self._decoder.commands, what="a PING", step=step)
        self._decoder.commands.clear()

    def pong(self) -> None:
        self._socket.sendall(encode_command(b"PONG", b""))

    def cut(self) -> None:
        self._socket.close()

    def come_back(self) -> None:
        self.cut()
        self._connect()

    close = cut


@pytest.fixture
def loop(tmp_path: Path) -> Iterator[Loop]:
    with closing(Loop(LIMITS)) as loop:
        loop.frontend.bind(f"ipc://{tmp_path}/socket")
        yield loop


def leaves(loop: Loop, client: Client) -> None:
    """The client's connection ends, which is nobody's event, and the balancer has noticed."""
    client.cut()
    loop.settle()


@pytest.mark.parametrize("version", [1, 2, 3])
def test_a_client_that_reconnects_before_its_request_ends_gets_the_answer(
    loop: Loop, version: int
) -> None:
    with closing(Client(loop, b"me", version)) as client:
        request = client.ask(id="x")
        leaves(loop, client)
        client.come_back()
        assert client.ask("another").client == request.client, "or it had twice client_limit"
        loop.frontend.answer(answer_to(request, "after all"))
        assert client.read(1) == ["after all"]
        assert client.replies[0]["id"] == "x"


def test_an_answer_is_kept_for_a_client_that_reconnects_in_time(loop: Loop) -> None:
    with closing(Client(loop, b"me")) as client:
        requests = [client.ask(number) for number in range(3)]
        leaves(loop, client)
        loop.frontend.answer(answer_to(requests[0], "first"))
        loop.frontend.flush()
        loop.frontend.refuse(
            Refuse(requests[1].request, Reason.EXHAUSTED, arrived_at=time.monotonic())
        )
        client.come_back()
        assert sorted(client.read(1)) <= ["exhausted", "first"]
        loop.frontend.answer(answer_to(requests[2], "last"))
        assert sorted(client.read(3)) == ["exhausted", "first", "last"]
        assert loop.frontend.replies_undelivered == 0


@pytest.mark.slow
@pytest.mark.parametrize("has_sent", [False, True])
def test_a_req_socket_gets_a_kept_answer_only_if_no_request_comes_before_its_pong(
    loop: Loop, has_sent: bool
) -> None:
    """The request may have been sent long before, and have been held up in the network."""
    with closing(Client(loop, b"me", is_req=True)) as client:
        old = client.ask()
        leaves(loop, client)
        loop.frontend.answer(answer_to(old, "old"))
        loop.frontend.flush()
        client.come_back()
        client.wait_for_ping()
        if has_sent:
            client.send("question")
        client.pong()
        if has_sent:
            loop.frontend.answer(answer_to(loop.arrival(), "new"))
        assert client.read(1) == ["new" if has_sent else "old"]
        assert loop.frontend.replies_undelivered == has_sent


@pytest.mark.slow
@pytest.mark.parametrize("version", [2, 3])
def test_a_req_socket_that_waits_gets_only_the_answer_to_the_latest_request(
    loop: Loop, version: int
) -> None:
    with closing(Client(loop, b"me", version, is_req=True)) as client:
        requests = []
        for _ in range(2):
            requests.append(client.ask())
            leaves(loop, client)
            client.come_back()
        for request, value in zip(requests, ("old", "new"), strict=True):
            loop.frontend.answer(answer_to(request, value))
        loop.frontend.flush()
        if version == 3:
            client.wait_for_ping()
            client.pong()
        assert client.read(1) == ["new"]


def test_connections_count_in_the_order_of_their_handshakes(loop: Loop) -> None:
    with closing(Client(loop, b"me", is_req=True, stalls=True)) as stalled:
        loop.settle()
        with closing(Client(loop, b"me", is_req=True)) as other:
            old = other.ask()
            leaves(loop, other)
        stalled.greet()
        new = stalled.ask()
        loop.frontend.answer(answer_to(old, "old"))
        loop.frontend.answer(answer_to(new, "new"))
        assert stalled.read(1) == ["new"]
        assert loop.frontend.replies_undelivered == 1


@pytest.mark.slow
def test_a_req_socket_that_is_back_before_its_deadline_gets_its_504(loop: Loop) -> None:
    with closing(Client(loop, b"me", is_req=True)) as client:
        request = client.ask(timeout_ms=0)
        leaves(loop, client)
        client.come_back()
        loop.settle()
        loop.frontend.refuse(Refuse(request.request, Reason.DEADLINE, arrived_at=time.monotonic()))
        client.wait_for_ping()
        client.pong()
        assert client.read(1) == ["deadline"]


def test_a_client_that_reconnects_several_times_gets_all_its_answers(loop: Loop) -> None:
    with closing(Client(loop, b"me")) as client:
        requests = []
        for number in range(4):
            requests.append(client.ask(number))
            leaves(loop, client)
            client.come_back()
        for number, request in enumerate(requests):
            loop.frontend.answer(answer_to(request, number))
        assert client.read(4) == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("size_bytes", "read_chunks"), [(100, 1), (40_000, 0), (40_000, 3), (900_000, 1)]
)
def test_an_answer_that_was_sent_in_part_is_sent_again_and_none_twice(
    loop: Loop, size_bytes: int, read_chunks: int
) -> None:
    number = 12 if size_bytes > 1000 else 1_500
    with closing(Client(loop, b"me")) as client:
        for n in range(number):
            loop.frontend.answer(answer_to(client.ask(n), [n, bytes(size_bytes)]))
            loop.frontend.flush()
        for _ in range(read_chunks):
            client.read_some(10_000)
            assert loop.turn() == []
        while client.read_some():  # all that the kernel has
            pass
        before = [reply["body"][0] for reply in client.replies]
        assert len(before) < number, "nothing was left to be sent"
        leaves(loop, client)
        client.come_back()
        after = [body[0] for body in client.read(number - len(before))]
        assert before + after == list(range(number))
        assert {len(reply["body"][1]) for reply in client.replies} == {size_bytes}


def test_an_answer_that_is_sent_to_a_dead_connection_arrives_after_the_reconnect(
    loop: Loop,
) -> None:
    with closing(Client(loop, b"me")) as client:
        request = client.ask()
        client.cut()
        loop.frontend.answer(answer_to(request, "whole"))
        loop.frontend.flush()  # in vain: it is gone
        client.come_back()
        assert client.read(1) == ["whole"]


def test_a_reconnect_is_recognized_before_the_old_connection_is_read_to_its_end(
    loop: Loop,
) -> None:
    with closing(Client(loop, b"me")) as client:
        client.send("before")
        client.come_back()
        (request,) = loop.read()
        assert isinstance(request, RequestArrived)
        loop.settle()
        loop.frontend.answer(answer_to(request, "after"))
        assert client.read(1) == ["after"]


def test_two_simultaneous_connections_with_one_identity_are_two_clients(loop: Loop) -> None:
    with closing(Client(loop, b"me")) as first, closing(Client(loop, b"me")) as second:
        requests = [first.ask(), second.ask()]
        assert requests[0].client != requests[1].client
        first.cut()
        (gone,) = loop.read()
        assert gone == ClientGone(requests[0].client)
        loop.frontend.answer(answer_to(requests[0], "of the first"))
        first.come_back()  # while the second is there, nobody can tell whose the answer is
        loop.frontend.answer(answer_to(requests[1], "of the second"))
        assert second.read(1) == ["of the second"]
        loop.frontend.answer(answer_to(first.ask(), "new"))
        assert first.read(1) == ["new"]


def test_a_reconnected_client_gets_its_answers_although_another_uses_its_identity(
    loop: Loop,
) -> None:
    with closing(Client(loop, b"me")) as client:
        requests = [client.ask("before")]
        leaves(loop, client)
        client.come_back()
        requests.append(client.ask("since"))
        with closing(Client(loop, b"me")) as other:
            loop.frontend.answer(answer_to(other.ask(), "of the other"))
            for number, request in enumerate(requests):
                loop.frontend.answer(answer_to(request, number))
            assert client.read(2) == [0, 1]
            assert other.read(1) == ["of the other"]
            client.cut()
            assert loop.read() == [ClientGone(requests[0].client)]


def test_answers_for_a_client_that_never_returns_are_counted_as_undelivered_and_dropped(
    loop: Loop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(returning_clients, "monotonic", loop.now)
    with closing(Client(loop, b"me")) as client:
        half_ms = int(NEVER_S / 2 * 1000)
        requests = [client.ask(), client.ask(timeout_ms=half_ms), client.ask(timeout_ms=60_000)]
        leaves(loop, client)
        for request in requests[:2]:
            loop.frontend.answer(answer_to(request, "for nobody"))
        loop.frontend.flush()
        for undelivered in range(2):
            assert loop.frontend.replies_undelivered == undelivered
            loop.skip(NEVER_S / 2)
            loop.quiet_turn()
        assert loop.frontend.replies_undelivered == 2
        loop.frontend.refuse(
            Refuse(requests[2].request, Reason.DEADLINE, arrived_at=loop.now() - 60)
        )
        assert loop.frontend.replies_undelivered == 3
        loop.skip(returning_clients.CHECK_INTERVAL_S)
        loop.quiet_turn()
        assert not loop.has_timers
        client.come_back()
        assert client.ask().client != requests[0].client
        assert client.replies == []


def test_a_reload_changes_how_long_an_answer_waits(loop: Loop) -> None:
    with closing(Client(loop, b"me")) as client:
        request = client.ask()
        leaves(loop, client)
        loop.frontend.limits = Limits(deadline_s=0.001)
        loop.frontend.refuse(
            Refuse(request.request, Reason.DEADLINE, arrived_at=time.monotonic() - 0.002)
        )
        assert loop.frontend.replies_undelivered == 1


def test_answers_kept_for_absent_clients_become_small_errors_above_the_size_limit(
    loop: Loop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(returning_clients, "AWAY_BYTES_MAX", 100_000)
    with closing(Client(loop, b"me")) as client:
        requests = [client.ask(id=str(number)) for number in range(4)]
        leaves(loop, client)
        for request in requests:
            loop.frontend.answer(answer_to(request, "x" * 60_000))
        loop.frontend.flush()
        client.come_back()
        assert client.read(4) == ["x" * 60_000] * 2 + ["unread"] * 2
        assert [reply["id"] for reply in client.replies] == ["0", "1", "2", "3"]


def test_libzmqs_own_client_gets_its_answer_through_a_new_connection(tmp_path: Path) -> None:
    with closing(Loop(LIMITS)) as loop, zmq.Context() as context:
        loop.frontend.bind(f"ipc://{tmp_path}/socket")
        with context.socket(zmq.REQ) as first, context.socket(zmq.DEALER) as second:
            for client in (first, second):
                client.linger = 0
                client.rcvtimeo = int(PATIENCE_S * 1000)
                client.routing_id = b"me"
            first.connect(loop.frontend.address)
            first.send(msgpack.packb("question"))
            request = loop.arrival()
            first.close()
            loop.settle_next()
            second.connect(loop.frontend.address)
            second.send_multipart([b"", msgpack.packb("and another")])
            loop.arrival()
            loop.frontend.answer(answer_to(request, "answer"))
            loop.frontend.flush()
            assert msgpack.unpackb(second.recv_multipart()[-1])["body"] == "answer"
