"""The control protocol: messages both ways, and peers that are slow, gone or talk nonsense."""

import contextlib
import selectors
import socket
import threading
import time
from collections.abc import Iterator

import pytest

from balancer.protocol.control.channel import (
    BACKLOG_BYTES_MAX,
    LOG_BACKLOG_BYTES_MAX,
    Channel,
    Message,
)
from tests.support.unix_sockets import roomy
from tests.support.waiting import PATIENCE_S, wait_until


class End:
    """A channel on a loop of its own, and what has become of it."""

    def __init__(self, connection: socket.socket, **limits: int) -> None:
        self.selector = selectors.DefaultSelector()
        self.messages: list[Message] = []
        self.closed = 0
        self.channel = Channel(
            connection, self.selector, self.messages.append, self._on_close, **limits
        )

    def _on_close(self) -> None:
        self.closed += 1

    def turn(self) -> None:
        for key, _ in self.selector.select(0.01):
            key.data()

    def close(self) -> None:
        self.channel.close()
        self.selector.close()


@pytest.fixture
def pair() -> Iterator[tuple[End, socket.socket]]:
    """A channel and the bare other end."""
    ours, theirs = socket.socketpair()
    theirs.settimeout(PATIENCE_S)
    end = End(ours)
    yield end, theirs
    end.close()
    theirs.close()


@pytest.fixture
def ends() -> Iterator[tuple[End, End]]:
    one, other = (End(end) for end in socket.socketpair())
    yield one, other
    one.close()
    other.close()


# --- channels -------------------------------------------------------------------------------------


def test_messages_go_both_ways_in_order(ends: tuple[End, End]) -> None:
    one, other = ends
    for number in range(100):
        one.channel.send({"op": "count", "number": number})
    other.channel.send({"op": "status", "text": "Grüße\n"})
    wait_until(lambda: len(other.messages) == 100, step=other.turn)
    wait_until(lambda: one.messages, step=one.turn)
    assert [message["number"] for message in other.messages] == list(range(100))
    assert one.messages == [{"op": "status", "text": "Grüße\n"}]


def test_a_message_in_chunks_is_put_together(pair: tuple[End, socket.socket]) -> None:
    end, peer = pair
    for byte in b'{"op": "a"}\n{"op": "b"}\n':
        peer.send(bytes([byte]))
        end.turn()
    assert end.messages == [{"op": "a"}, {"op": "b"}]


@pytest.mark.slow
def test_a_large_message_gets_through_a_slow_reader(ends: tuple[End, End]) -> None:
    one, other = ends
    text = "x" * 3_000_000
    one.channel.send({"op": "a", "text": text})  # returns although nobody reads yet
    wait_until(lambda: other.messages, step=lambda: (one.turn(), other.turn()))
    assert other.messages == [{"op": "a", "text": text}]


def test_messages_sent_before_a_close_are_delivered(ends: tuple[End, End]) -> None:
    one, other = ends
    one.channel.send({"op": "last words"})
    one.channel.close()
    wait_until(lambda: other.closed, step=other.turn)
    assert other.messages == [{"op": "last words"}]


def test_the_close_callback_runs_once(ends: tuple[End, End]) -> None:
    one, other = ends
    one.channel.close()
    one.channel.close()
    wait_until(lambda: other.closed, step=other.turn)
    other.channel.close()
    other.channel.send({"op": "to nobody"})
    other.channel.send_log({"op": "to nobody"})
    assert (one.closed, other.closed) == (1, 1)


@pytest.mark.parametrize(
    "line",
    [
        b"\n",
        b"nonsense\n",
        b"[1]\n",
        b"{}\n",
        b'{"op": 1}\n',
        b"\xff\xfe\n",
        b"[" * 100_000 + b"\n",
    ],
    ids=["nothing", "no JSON", "a list", "no op", "a number as op", "no UTF-8", "nested"],
)
def test_an_invalid_line_closes_the_channel(pair: tuple[End, socket.socket], line: bytes) -> None:
    end, peer = pair
    roomy(peer).sendall(b'{"op": "good"}\n' + line + b'{"op": "too late"}\n')
    wait_until(lambda: end.closed, step=end.turn)
    assert end.messages == [{"op": "good"}]
    assert peer.recv(10) == b""


def test_a_line_above_the_size_limit_closes_the_channel() -> None:
    ours, peer = socket.socketpair()
    with peer, contextlib.closing(End(ours, line_bytes_max=1000)) as end:
        peer.sendall(b"x" * 1000)
        end.turn()
        assert not end.closed
        peer.sendall(b"x")
        end.turn()
        assert end.closed == 1


def test_a_peer_that_never_reads_is_disconnected_at_the_backlog_limit(
    pair: tuple[End, socket.socket],
) -> None:
    end, _ = pair
    message = {"op": "a", "text": "x" * (1 << 20)}
    for _ in range(BACKLOG_BYTES_MAX // (1 << 20) - 1):
        end.channel.send(message)
    assert not end.closed
    for _ in range(3):
        end.channel.send(message)
    assert end.closed == 1


def test_log_lines_are_dropped_and_counted_where_decisions_are_not(
    ends: tuple[End, End],
) -> None:
    one, other = ends
    line = {"op": "log", "text": "x" * 10_000}
    sent = 5 * LOG_BACKLOG_BYTES_MAX // 10_000
    for _ in range(sent):
        one.channel.send_log(line)
    one.channel.send({"op": "decision"})
    wait_until(
        lambda: {"op": "decision"} in other.messages, step=lambda: (one.turn(), other.turn())
    )
    received = sum(message["op"] == "log" for message in other.messages)
    assert 0 < received < sent
    one.channel.send_log({"op": "log", "text": "afterwards"})
    wait_until(lambda: other.messages[-1]["op"] == "log", step=other.turn)
    assert other.messages[-1]["dropped_before"] == sent - received


def test_finish_sends_what_is_queued(ends: tuple[End, End]) -> None:
    one, other = ends
    for number in range(300):
        one.channel.send({"op": "a", "text": "x" * 10_000, "number": number})
    thread = threading.Thread(target=lambda: wait_until(lambda: other.closed, step=other.turn))
    thread.start()
    one.channel.finish(timeout_s=PATIENCE_S)
    thread.join()
    assert [message["number"] for message in other.messages] == list(range(300))


def test_finish_gives_up_on_a_peer_that_does_not_read(pair: tuple[End, socket.socket]) -> None:
    end, _ = pair
    end.channel.send({"op": "a", "text": "x" * 5_000_000})
    end.channel.finish(timeout_s=0.05)
    assert end.closed == 1


# --- who is told before anything else happens -----------------------------------------------------


def test_flush_returns_true_only_when_nothing_is_left_to_send(
    pair: tuple[End, socket.socket],
) -> None:
    end, other = pair
    end.channel.send({"op": "x"})
    assert end.channel.flush(0.0)
    while end.channel.flush(0.0):
        end.channel.send({"op": "x" * 10_000})
    began_at = time.monotonic()
    assert not end.channel.flush(0.1)
    assert time.monotonic() - began_at >= 0.1
    thread = threading.Thread(target=read_to_the_end, args=(other,))
    thread.start()
    assert end.channel.flush(PATIENCE_S)
    end.channel.close()
    thread.join()


def read_to_the_end(connection: socket.socket) -> None:
    while connection.recv(1 << 16):
        pass


def test_messages_of_a_closed_peer_are_still_read_after_a_failed_send(
    pair: tuple[End, socket.socket],
) -> None:
    end, other = pair
    other.sendall(b'{"op": "last words"}\n{"op": "torn')
    other.close()
    end.channel.send({"op": "too late"})
    assert not end.channel.flush(0.0)
    end.channel.read_rest()
    assert [message["op"] for message in end.messages] == ["last words"]
    assert end.closed == 1
