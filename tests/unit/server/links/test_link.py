"""One REQ to one worker: its handshake, its replies, and every way to lose it."""

import select
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import msgpack
import pytest
import zmq

from balancer.core.events import (
    BatchReplied,
    Forward,
    Outcome,
    ReplyArrived,
    RequestId,
    WorkerConnected,
    WorkerId,
    WorkerLost,
    WorkerReady,
    WorkerReply,
)
from balancer.net import tcp_liveness
from balancer.net.unix_stream import Stream
from balancer.server.links import worker_heartbeat, worker_socket
from balancer.server.links.link import Link
from balancer.server.links.unix_stream_link import StreamLink
from balancer.server.links.worker_socket import Target
from balancer.wire import encoding, size_limits, worker_messages
from balancer.wire.unix_stream_frames import encode
from tests.support.fakes.old_workers import old_worker, serving
from tests.support.fakes.worker_peers import Peer, StreamPeer, peer, peer_process
from tests.support.link_events import read_until
from tests.support.ports import free_address
from tests.support.processes import descriptors
from tests.support.waiting import PATIENCE_S, wait_until

WORKER = WorkerId("w-1", 1)
MAX_BODY_BYTES = 1000
TASK = [msgpack.packb({"id": "r1"}), msgpack.packb("do it")]
LARGE_TASK = [TASK[0], bytes(encoding.LARGE_BYTES)]
ANSWER = msgpack.packb("done")
Dial = Callable[..., Link]


@pytest.fixture
def dial() -> Iterator[Dial]:
    """Opens links, and closes them in the end."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    links: list[Link] = []

    def dial(
        address: str, *, stream_path: str = "", is_ours: bool = False, must_ping: bool = False
    ) -> Link:
        is_ours = is_ours or bool(stream_path)
        target = Target(WORKER, address, is_ours, must_ping, stream_path=stream_path)
        links.append((StreamLink if stream_path else Link)(context, target, MAX_BODY_BYTES))
        return links[-1]

    yield dial
    for link in links:
        link.close()
    context.term()


@pytest.fixture
def worker() -> Iterator[Peer]:
    with peer() as worker:
        yield worker


def ready(link: Link) -> Link:
    assert read_until(link, WorkerReady) == [WorkerConnected(WORKER), WorkerReady(WORKER)]
    return link


def lost(link: Link) -> WorkerLost:
    """The last thing that it tells."""
    event = read_until(link, WorkerLost)[-1]
    assert isinstance(event, WorkerLost)
    return event


# --- the start ------------------------------------------------------------------------------------


def test_a_worker_is_ready_with_the_handshake(dial: Dial, worker: Peer) -> None:
    ready(dial(worker.address))
    assert not worker.has_message(0.02)


def test_a_worker_that_must_be_pinged_is_ready_when_it_has_answered(
    dial: Dial, worker: Peer
) -> None:
    link = dial(worker.address, must_ping=True)
    assert read_until(link, WorkerConnected) == [WorkerConnected(WORKER)]
    assert worker.receive() == worker_messages.PING
    assert list(link.read()) == []
    worker.reply(b"whatever")
    assert read_until(link, WorkerReady) == [WorkerReady(WORKER)]


def test_an_empty_reply_to_the_ping_loses_the_link(dial: Dial, worker: Peer) -> None:
    link = dial(worker.address, must_ping=True)
    read_until(link, WorkerConnected)
    worker.receive()
    worker.reply(b"")
    assert lost(link) == WorkerLost(WORKER, "it sent an empty reply to the ping")


def test_a_port_without_a_listener_loses_the_link_at_once(dial: Dial) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        link = dial(f"tcp://127.0.0.1:{taken.getsockname()[1]}")
        assert lost(link) == WorkerLost(WORKER, "no process listens at its address")


def test_a_path_without_a_socket_loses_the_link_at_once(dial: Dial, tmp_path: Path) -> None:
    link = dial(f"ipc://{tmp_path}/none")
    assert lost(link) == WorkerLost(WORKER, "no process listens at its address")


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        yield listener


def test_a_peer_that_is_frozen_from_the_start_is_given_up(
    dial: Dial, listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The kernel accepts the connection, and nobody speaks."""
    monkeypatch.setattr(worker_socket, "HANDSHAKE_IVL_MS", 20)
    link = dial(f"tcp://127.0.0.1:{listener.getsockname()[1]}")
    assert lost(link) == WorkerLost(WORKER, "the handshake failed")


def test_an_http_server_at_the_address_loses_the_link(dial: Dial, listener: socket.socket) -> None:
    link = dial(f"tcp://127.0.0.1:{listener.getsockname()[1]}")
    connection, _ = listener.accept()
    with connection:
        connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
    lost(link)


def test_a_wrong_socket_type_at_the_address_loses_the_link(dial: Dial) -> None:
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    with context, context.socket(zmq.PULL) as pull:
        pull.bind("tcp://127.0.0.1:*")
        lost(dial(pull.getsockopt_string(zmq.LAST_ENDPOINT)))


# --- replies --------------------------------------------------------------------------------------


def test_a_task_is_sent_and_its_reply_read(dial: Dial, worker: Peer) -> None:
    link = ready(dial(worker.address))
    for _ in range(3):
        assert link.send(TASK)
        assert worker.receive() == TASK
        worker.reply(ANSWER)
        assert read_until(link, ReplyArrived) == [
            ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER))
        ]


@pytest.mark.parametrize(
    ("frames", "reply"),
    [
        ([b""], WorkerReply(Outcome.EMPTY)),
        ([b"\xc1"], WorkerReply(Outcome.GARBLED)),
        ([b"a", b"b", b"c"], WorkerReply(Outcome.GARBLED)),
        ([msgpack.packb(bytes(MAX_BODY_BYTES))], WorkerReply(Outcome.GARBLED)),
        (worker_messages.encode_error(500, "no"), WorkerReply(Outcome.ANSWER, 500, error="no")),
    ],
)
def test_the_frames_of_a_reply_decide_its_outcome(
    dial: Dial, worker: Peer, frames: list[bytes], reply: WorkerReply
) -> None:
    link = ready(dial(worker.address))
    link.send(TASK)
    worker.receive()
    worker.reply(*frames)
    assert read_until(link, ReplyArrived) == [ReplyArrived(WORKER, reply)]
    assert link.send(TASK), "it is free again"


def test_only_our_own_workers_are_believed_to_send_msgpack(dial: Dial, worker: Peer) -> None:
    link = ready(dial(worker.address, is_ours=True))
    link.send(TASK)
    worker.receive()
    worker.reply(b"\xc1")
    assert read_until(link, ReplyArrived) == [
        ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=b"\xc1"))
    ]


def test_a_worker_that_owes_a_reply_gets_no_second_task(dial: Dial, worker: Peer) -> None:
    link = ready(dial(worker.address))
    assert link.send(TASK)
    assert not link.send(TASK)
    assert worker.receive() == TASK
    assert not worker.has_message(0.02)


# --- the end --------------------------------------------------------------------------------------


@pytest.mark.parametrize("late_s", [0.0, 0.1])
def test_the_reply_is_reported_before_the_death_however_late_it_is_read(
    dial: Dial, late_s: float
) -> None:
    worker = Peer()
    link = ready(dial(worker.address))
    link.send(TASK)
    worker.receive()
    worker.reply(ANSWER)
    worker.close()
    assert select.select([link.filenos()[0]], [], [], PATIENCE_S)[0], "the monitor knows"
    time.sleep(late_s)
    assert read_until(link, WorkerLost) == [
        ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER)),
        WorkerLost(WORKER, "its connection closed"),
    ]


def test_a_task_for_a_dead_worker_ends_in_a_lost_link(dial: Dial) -> None:
    for _ in range(5):
        worker = Peer()
        link = ready(dial(worker.address))
        worker.close(linger_ms=0)
        link.send(TASK)
        assert lost(link) == WorkerLost(WORKER, "its connection closed")
        assert not link.send(TASK)


def test_a_task_for_a_worker_that_is_known_to_be_dead_is_undelivered(dial: Dial) -> None:
    worker = Peer()
    link = ready(dial(worker.address))
    worker.close(linger_ms=0)
    select.select([link.filenos()[0]], [], [], PATIENCE_S)
    link.watch()
    assert not link.send(TASK)


def test_a_task_of_a_lost_link_does_not_reach_a_later_worker_at_the_address(dial: Dial) -> None:
    """libzmq keeps it, and would deliver it to whoever binds the address, if it tried again."""
    address = free_address()
    link = dial(address)
    link.send(TASK)
    lost(link)
    with peer(address) as successor:
        assert not successor.has_message(0.25)  # by default libzmq tries again within 0.2 s


def test_a_reply_above_the_hard_limit_ends_the_link(dial: Dial, worker: Peer) -> None:
    link = ready(dial(worker.address))
    link.send(TASK)
    worker.receive()
    worker.reply(msgpack.packb(bytes(size_limits.worker_frame_bytes_max(MAX_BODY_BYTES))))
    assert lost(link) == WorkerLost(WORKER, "its connection closed")


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_killed_process_is_lost_without_a_timeout(dial: Dial, is_busy: bool) -> None:
    with peer_process() as worker:
        link = ready(dial(worker.address))
        if is_busy:
            worker.signal(signal.SIGSTOP)
            link.send(TASK)
        worker.signal(signal.SIGKILL)
        assert lost(link) == WorkerLost(WORKER, "its connection closed")


def test_the_heartbeats_allow_no_more_silence_than_the_manual_says() -> None:
    assert worker_heartbeat.SILENCE_MAX_S <= 2


def test_a_worker_that_answers_no_heartbeat_is_lost(
    dial: Dial, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker_heartbeat, "HEARTBEAT_IVL_MS", 10)
    monkeypatch.setattr(worker_heartbeat, "HEARTBEAT_TIMEOUT_MS", 50)
    monkeypatch.setattr(tcp_liveness, "has_counters", lambda: False)  # as on macOS
    with serving(old_worker(3)) as address:
        began_at = time.monotonic()
        *before, last = read_until(dial(address), WorkerLost)
        assert time.monotonic() - began_at >= 0.05
    assert WorkerReady(WORKER) in before
    assert last == WorkerLost(WORKER, "its connection closed")


# --- the stream beside it -------------------------------------------------------------------------


@pytest.fixture
def beside(tmp_path: Path) -> Iterator[StreamPeer]:
    with closing(StreamPeer(str(tmp_path / "stream"))) as beside:
        yield beside


@pytest.fixture
def streaming(
    dial: Dial, worker: Peer, beside: StreamPeer
) -> Iterator[tuple[StreamLink, Peer, StreamPeer, Stream]]:
    """A link that is ready, and the worker's ends of it."""
    link = ready(dial(worker.address, stream_path=beside.path))
    assert isinstance(link, StreamLink)
    with closing(beside.accept()) as stream:
        yield link, worker, beside, stream


Streaming = tuple[StreamLink, Peer, StreamPeer, Stream]


def answered(link: Link) -> None:
    assert read_until(link, ReplyArrived) == [
        ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER))
    ]


def test_tasks_go_by_the_stream_and_large_ones_by_zeromq(streaming: Streaming) -> None:
    link, worker, _, stream = streaming
    for _ in range(3):
        assert link.send(TASK)
        assert stream.receive() == TASK
        stream.send([ANSWER])
        answered(link)
        assert link.send(LARGE_TASK)
        assert worker.receive() == LARGE_TASK
        worker.reply(ANSWER)
        answered(link)
    assert list(link.read()) == []


def test_a_request_sent_by_the_stream_arrives_with_its_id_expiry_and_payload(
    streaming: Streaming,
) -> None:
    link, _, _, stream = streaming
    assert link.send_request("r1", Forward(WORKER, RequestId(1), 1, 2.5, 1_000.25), ANSWER)
    task = worker_messages.decode_task(stream.receive() or [])
    assert (task.id, task.expires_at, task.payload) == ("r1", 1_000.25, ANSWER)
    stream.send([ANSWER])
    answered(link)


@pytest.mark.parametrize(
    ("frames", "reply"),
    [
        ([b""], WorkerReply(Outcome.EMPTY)),
        ([b"x"], WorkerReply(Outcome.ANSWER, value=b"x")),
        ([bytes(MAX_BODY_BYTES)], WorkerReply(Outcome.ANSWER, value=bytes(MAX_BODY_BYTES))),
        ([bytes(MAX_BODY_BYTES + 1)], WorkerReply(Outcome.GARBLED)),
        ([b"a", b"b", b"c"], WorkerReply(Outcome.GARBLED)),
        (worker_messages.encode_error(500, "no"), WorkerReply(Outcome.ANSWER, 500, error="no")),
    ],
)
def test_the_frames_of_a_reply_by_the_stream_decide_its_outcome(
    streaming: Streaming, frames: list[bytes], reply: WorkerReply
) -> None:
    link, _, _, stream = streaming
    link.send(TASK)
    stream.receive()
    stream.send(frames)
    assert read_until(link, ReplyArrived) == [ReplyArrived(WORKER, reply)]


def test_a_part_of_a_reply_that_looks_like_a_whole_message_is_not_taken_for_one(
    streaming: Streaming,
) -> None:
    link, _, _, stream = streaming
    inner = encode([ANSWER])
    value = bytes(100) + inner
    for _ in range(2):
        link.send(TASK)
        stream.receive()
        stream.send_message(encode([value])[: -len(inner)])
        assert list(link.read()) == []
        stream.send_message(inner)
        [reply] = read_until(link, ReplyArrived)
        assert reply == ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=value))
        link.send(TASK)
        stream.receive()
        stream.send([ANSWER])
        answered(link)


def test_a_single_reply_to_a_batch_is_garbled(streaming: Streaming) -> None:
    link, _, _, stream = streaming
    link.send([msgpack.packb({"batch": []}), ANSWER, ANSWER], requests=2)
    stream.receive()
    stream.send([ANSWER])
    [event] = read_until(link, BatchReplied)
    assert event == BatchReplied(WORKER, (WorkerReply(Outcome.GARBLED),) * 2)


def test_the_ping_goes_by_the_stream(dial: Dial, worker: Peer, beside: StreamPeer) -> None:
    link = dial(worker.address, stream_path=beside.path, must_ping=True)
    assert read_until(link, WorkerConnected) == [WorkerConnected(WORKER)]
    with closing(beside.accept()) as stream:
        assert stream.receive() == worker_messages.PING
        stream.send([b"whatever"])
        assert read_until(link, WorkerReady) == [WorkerReady(WORKER)]


def test_a_batch_and_its_replies_go_by_the_stream(streaming: Streaming) -> None:
    link, _, _, stream = streaming
    batch = [msgpack.packb({"batch": []}), ANSWER, ANSWER]
    assert link.send(batch, requests=2)
    assert stream.receive() == batch
    stream.send(worker_messages.encode_batch_reply([[ANSWER], [ANSWER]], 0.5))
    [event] = read_until(link, BatchReplied)
    assert event == BatchReplied(WORKER, (WorkerReply(Outcome.ANSWER, value=ANSWER),) * 2, 0.5)


def test_a_worker_that_owes_a_reply_by_the_stream_gets_no_second_task(streaming: Streaming) -> None:
    link, worker, _, stream = streaming
    assert link.send(TASK)
    assert not link.send(TASK)
    assert not link.send(LARGE_TASK)
    assert stream.receive() == TASK
    assert stream.receive() is None
    assert not worker.has_message(0.02)


def test_a_reply_by_the_stream_is_reported_before_the_death(streaming: Streaming) -> None:
    link, worker, _, stream = streaming
    link.send(TASK)
    stream.receive()
    stream.send([ANSWER])
    stream.close()
    worker.close()
    assert read_until(link, WorkerLost) == [
        ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER)),
        WorkerLost(WORKER, "its connection closed"),
    ]


@pytest.mark.skipif(sys.platform != "linux", reason="its kernel tells")
@pytest.mark.parametrize("has_read", [False, True])
def test_a_task_that_was_never_read_is_undelivered(streaming: Streaming, has_read: bool) -> None:
    link, worker, _, stream = streaming
    link.send(TASK)
    if has_read:
        stream.receive()
    stream.close()
    worker.close(linger_ms=0)
    assert lost(link) == WorkerLost(WORKER, "its connection closed", undelivered=not has_read)


def test_the_death_of_an_idle_worker_is_not_marked_as_undelivered(streaming: Streaming) -> None:
    link, worker, _, stream = streaming
    stream.close()
    worker.close(linger_ms=0)
    assert lost(link) == WorkerLost(WORKER, "its connection closed")


def test_a_task_for_a_worker_that_has_closed_its_stream_is_undelivered(
    streaming: Streaming,
) -> None:
    link, _, _, stream = streaming
    stream.close()
    assert not link.send(TASK)
    assert lost(link) == WorkerLost(WORKER, "its connection closed", undelivered=True)


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_link_is_lost_with_its_stream(streaming: Streaming, is_busy: bool) -> None:
    link, _, _, stream = streaming
    if is_busy:
        link.send(TASK)
        stream.receive()
    stream.close()
    assert lost(link) == WorkerLost(WORKER, "its connection closed")


def test_the_last_reply_by_the_socket_may_come_after_the_end_of_the_stream(
    streaming: Streaming,
) -> None:
    link, worker, _, stream = streaming
    link.send(LARGE_TASK)
    worker.receive()
    stream.close()
    select.select(link.filenos(), [], [], PATIENCE_S)
    assert list(link.read()) == []
    closed = link.take_closed_stream()
    assert closed is not None
    closed.close()
    assert link.take_closed_stream() is None
    assert select.select(link.filenos(), [], [], 0.02)[0] == []
    worker.reply(ANSWER)
    reply = wait_until(link.read_reply, what="the last reply")
    assert reply == ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER))
    assert not link.send(TASK), "that was its last"
    assert lost(link) == WorkerLost(WORKER, "its connection closed", undelivered=True)


def test_a_death_without_a_last_reply_is_reported_by_the_socket(streaming: Streaming) -> None:
    link, worker, _, stream = streaming
    link.send(LARGE_TASK)
    worker.receive()
    stream.close()
    worker.close(linger_ms=0)
    assert read_until(link, WorkerLost) == [WorkerLost(WORKER, "its connection closed")]


def test_take_closed_stream_returns_none_while_the_stream_is_open(streaming: Streaming) -> None:
    link, worker, _, _ = streaming
    link.send(LARGE_TASK)
    worker.receive()
    assert list(link.read()) == []
    assert link.take_closed_stream() is None


def test_a_reply_by_the_stream_without_a_request_loses_the_link(streaming: Streaming) -> None:
    link, _, _, stream = streaming
    stream.send([ANSWER])
    assert lost(link) == WorkerLost(WORKER, "it sent a reply without a request")


def test_no_descriptor_of_a_link_stays_readable_when_all_was_read(streaming: Streaming) -> None:
    link, _, _, stream = streaming
    link.send(TASK)
    stream.receive()
    assert list(link.read()) == []
    assert select.select(link.filenos(), [], [], 0.02)[0] == []
    stream.send([ANSWER])
    answered(link)
    assert link.read_reply() is None
    assert select.select(link.filenos(), [], [], 0.02)[0] == []


def test_links_that_come_and_go_leave_no_descriptor_behind(beside: StreamPeer) -> None:
    """Ready ones, ones that nobody answers, and ones that are closed in the middle."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    with context, peer() as worker:
        nobody = f"ipc://{beside.path}-none"

        def cycle(number: int) -> None:
            address = nobody if number % 3 == 1 else worker.address
            target = Target(WORKER, address, is_ours=True, stream_path=beside.path)
            with closing(StreamLink(context, target, 1)) as link, closing(beside.accept()):
                if number % 3 < 2:
                    read_until(link, WorkerLost if address == nobody else WorkerReady)

        for number in range(6):
            cycle(number)
        before = descriptors()
        for number in range(30):
            cycle(number)
        wait_until(lambda: descriptors() <= before + 3, what="libzmq has closed its descriptors")
