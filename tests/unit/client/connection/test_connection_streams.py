"""The socket on which a connection sends the requests of a stream. The test is the balancer."""

from contextlib import closing
from time import monotonic

import pytest

from balancer.client.call import HELLO_ID, PackedRequest
from balancer.client.connection.connection import Connection
from balancer.client.streams import ClientStreamSteps
from balancer.protocol.vocabulary import Reason
from balancer.protocol.wire.encoding import decode_map
from tests.support.fakes.fake_balancer import answered, refused
from tests.support.waiting import NEVER_S, wait_until
from tests.unit.client.connection.plain_router import router


class Scene:
    """A connection with one stream, whose first request was answered."""

    def __init__(self, socket, connection):
        self.socket, self.connection = socket, connection
        self.steps = ClientStreamSteps(PackedRequest(b"\1", NEVER_S))
        connection.streams.add(self.steps.stream)
        first = self.submit(self.steps.first)
        self.peer, _ = self.answer(answered(0))
        self.advance_until(lambda: first.answer)

    def submit(self, request):
        return self.connection.submit(request, None, monotonic())

    def advance_until(self, condition):
        wait_until(lambda: self.connection.advance(monotonic()) or condition())

    def answer(self, *frames):
        """Answer the next request. Return the identity of its socket, and its header."""
        self.advance_until(lambda: self.socket.poll(0))
        *envelope, header, _ = self.socket.recv_multipart()
        self.socket.send_multipart([*envelope, *frames])
        return envelope[0], decode_map(header)

    def retire(self):
        """Refuse another call as a stopping cluster does, and answer it on the next socket."""
        other = self.submit(PackedRequest(b"\1", NEVER_S))
        self.answer(refused(Reason.DRAINING))
        assert "hello" in self.answer(answered({"life": "next"}))[1]
        assert self.answer(answered(1))[0] != self.peer
        self.advance_until(lambda: other.answer)


@pytest.fixture
def scene():
    with (
        router() as (socket, address),
        closing(Connection(address, monotonic())) as connection,
    ):
        yield Scene(socket, connection)


def test_a_request_that_is_queued_when_its_socket_is_replaced_stays_with_it(scene):
    scene.submit(scene.steps.next)
    scene.connection._retire(scene.connection._dealer)
    assert scene.answer(answered(1))[0] == scene.peer


def test_a_replaced_socket_carries_the_end_of_its_stream_and_is_closed_then(scene):
    scene.retire()
    closing_call = scene.submit(scene.steps.close)
    scene.connection.streams.clear()
    peer, header = scene.answer(answered(None))
    assert (peer, "close" in header) == (scene.peer, True)
    scene.advance_until(lambda: closing_call.answer)
    assert not scene.connection._retired


def test_a_goodbye_on_a_replaced_socket_refuses_no_call_of_the_new_one(scene):
    scene.retire()
    running = scene.submit(PackedRequest(b"\1", NEVER_S))
    scene.advance_until(lambda: scene.socket.poll(0))
    scene.socket.recv_multipart()
    scene.socket.send_multipart([scene.peer, HELLO_ID, b"", refused(Reason.DRAINING)])
    after_goodbye = scene.submit(scene.steps.next)
    scene.answer(answered(1))
    scene.advance_until(lambda: after_goodbye.answer)
    assert (running.may_have_run, running.refusal) == (True, None)


def test_a_forgotten_request_is_not_sent_on_a_replaced_socket(scene):
    scene.retire()
    scene.connection.forget(scene.submit(scene.steps.next))
    scene.submit(scene.steps.close)
    assert "close" in scene.answer(answered(None))[1]


@pytest.mark.parametrize(
    ("frames", "reason"),
    [([refused(Reason.DRAINING)], "draining"), ([b"one frame", b"too many"], "stream_over")],
    ids=["refused", "unreadable"],
)
def test_the_next_chunk_is_not_asked_for_twice(scene, frames, reason):
    call = scene.submit(scene.steps.next)
    scene.answer(*frames)
    scene.advance_until(lambda: call.answer or scene.socket.poll(0))
    assert call.answer
    assert call.reply().reason == reason


@pytest.mark.parametrize("is_retired", [False, True])
def test_a_stream_ends_with_its_connection(scene, is_retired):
    if is_retired:
        scene.retire()
    in_flight = scene.submit(scene.steps.next)
    scene.advance_until(lambda: in_flight.is_sent)
    scene.socket.close()
    scene.advance_until(lambda: in_flight.answer)
    later = scene.submit(scene.steps.next)
    assert [call.reply().reason for call in (in_flight, later)] == ["stream_over"] * 2


def test_a_stream_ends_if_a_signal_has_interrupted_a_message_on_its_socket(scene):
    scene.connection._dealer.is_half_sent = True
    call = scene.submit(scene.steps.next)
    scene.advance_until(lambda: call.answer)
    assert call.reply().reason == "stream_over"
    assert not scene.connection._retired
