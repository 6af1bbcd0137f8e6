"""The connection of an Executor to a balancer that dies, comes late or does not read."""

import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from time import monotonic

import pytest

from balancer.embedded.balancer_connection import LOSSES_MAX, BalancerConnection
from balancer.wire.zmtp_frames import Message
from balancer.wire.zmtp_handshake import Peer
from balancer.wire.zmtp_heads import FRAMING, MORE
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

Connection = BalancerConnection[str]
MEBIBYTE = 1024 * 1024


class Balancer:
    """The other end: it accepts one connection after the other, and does what a test says."""

    def __init__(self, path: Path) -> None:
        self.path = str(path)
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(self.path)
        self._listener.listen()
        self._listener.settimeout(PATIENCE_S)
        self.accept_next()

    def accept_next(self) -> None:
        self.socket, self.peer = None, Peer(16 * MEBIBYTE, 11)

    def requests(self, connection: Connection) -> list[str]:
        """Let the connection and this end work; the payloads that have arrived since."""
        if self.socket is None:
            connection.receive(monotonic())
            self.socket, _ = self._listener.accept()
            self.socket.setblocking(False)
        messages: list[Message] = []
        try:
            while not messages:
                self.socket.sendall(self.peer.to_send)
                self.peer.to_send = b""
                connection.receive(monotonic())
                self.peer.feed(self.socket.recv(65536))
                messages += self.peer.take(100)
        except BlockingIOError:
            pass  # both ends run in this thread, so nothing more can come
        return [frames[-1].decode(errors="replace") for frames, _ in messages]

    def reply(self, id: int, body: bytes) -> None:
        envelope = FRAMING.write(MORE, 8) + id.to_bytes(8, "big") + FRAMING.write(MORE, 0)
        self.socket.sendall(envelope + FRAMING.write(0, len(body)) + body)

    def die(self) -> None:
        self.socket.close()
        self.accept_next()

    def close(self) -> None:
        self._listener.close()
        if self.socket is not None:
            self.socket.close()


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    with closing(Balancer(tmp_path / "clients")) as balancer:
        yield balancer


def ended(connection: Connection) -> list[tuple[str, object]]:
    """Wait until requests have ended."""
    found: list[tuple[str, object]] = []
    wait_until(lambda: found.extend(connection.receive(monotonic())) or found)
    return found


def test_requests_wait_for_the_handshake(balancer: Balancer) -> None:
    with closing(Connection(balancer.path, NEVER_S, once=True)) as connection:
        connection.send(b"early", "first")
        assert balancer.requests(connection) == ["early"]
        connection.send(b"late", "second")
        assert balancer.requests(connection) == ["late"]
        balancer.reply(2, b"done")
        assert ended(connection) == [("second", b"done")]


def test_a_request_that_may_run_once_ends_with_its_connection(balancer: Balancer) -> None:
    with closing(Connection(balancer.path, NEVER_S, once=True)) as connection:
        connection.send(b"one", "first")
        assert balancer.requests(connection) == ["one"]
        balancer.die()
        ((owner, reply),) = ended(connection)
        assert (owner, reply.reason, reply.may_have_run) == ("first", "connection_lost", True)
        connection.send(b"two", "second")
        wait_until(lambda: connection.receive(monotonic()) == [] and connection.filenos())
        assert balancer.requests(connection) == ["two"]


def test_another_request_is_sent_again_until_it_was_lost_too_often(balancer: Balancer) -> None:
    with closing(Connection(balancer.path, NEVER_S, once=False)) as connection:
        connection.send(b"one", "first")
        for _ in range(LOSSES_MAX):
            wait_until(lambda: connection.receive(monotonic()) == [] and connection.filenos())
            assert balancer.requests(connection) == ["one"]
            balancer.die()
        ((owner, reply),) = ended(connection)
        assert (owner, reply.reason) == ("first", "connection_lost")


def test_small_requests_are_sent_at_once_only_if_the_balancer_takes_them_whole(
    balancer: Balancer,
) -> None:
    with closing(Connection(balancer.path, NEVER_S, once=True)) as connection:
        assert not connection.send_at_once(b"early", "first")
        assert balancer.requests(connection) == []
        sent = 0
        while connection.send_at_once(b"%d" % sent + bytes(10_000), "next"):
            sent += 1
        received: list[str] = []
        wait_until(lambda: received.extend(balancer.requests(connection)) or len(received) >= sent)
        assert [request.strip("\0") for request in received] == [*map(str, range(sent))]


def test_a_balancer_that_reads_only_after_its_replies_gets_large_requests(
    balancer: Balancer,
) -> None:
    with closing(Connection(balancer.path, NEVER_S, once=True)) as connection:
        connection.send(b"one", "first")
        assert balancer.requests(connection) == ["one"]
        balancer.socket.settimeout(PATIENCE_S)
        replies = threading.Thread(
            target=balancer.reply, args=(1, bytes(4 * MEBIBYTE)), daemon=True
        )
        replies.start()
        sender = threading.Thread(
            target=connection.send, args=(bytes(4 * MEBIBYTE), "second"), daemon=True
        )
        sender.start()
        replies.join(PATIENCE_S)
        assert not replies.is_alive()
        received = 0
        while received < 4 * MEBIBYTE:
            received += len(balancer.socket.recv(65536))
        sender.join(PATIENCE_S)
        assert [(owner, len(reply)) for owner, reply in ended(connection)] == [
            ("first", 4 * MEBIBYTE)
        ]
