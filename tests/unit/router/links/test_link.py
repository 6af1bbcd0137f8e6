"""One REQ to one worker: its handshake, its replies, and every way to lose it."""

import select
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import ANY

import msgpack
import pytest
import zmq

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire import size_limits, worker_messages
from balancer.router.core.events import ReplyArrived, WorkerConnected, WorkerLost, WorkerReady
from balancer.router.links import worker_socket
from balancer.router.links.marked_link import MarkedLink
from balancer.router.links.worker_socket import Target
from tests.support.fakes.worker_peers import Peer, peer
from tests.support.link_events import read_until
from tests.support.ports import free_address
from tests.support.processes import descriptors
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.router.links.linking import (
    ANSWER,
    MAX_BODY_BYTES,
    TASK,
    WORKER,
    Dial,
    lost,
    ready,
)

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
        ([b"\xc1"], WorkerReply(Outcome.GARBLED, error=ANY)),
        ([b"a", b"b", b"c"], WorkerReply(Outcome.GARBLED, error=ANY)),
        ([msgpack.packb(bytes(MAX_BODY_BYTES))], WorkerReply(Outcome.GARBLED, error=ANY)),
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


@pytest.mark.slow
def test_a_task_of_a_lost_link_does_not_reach_a_later_worker_at_the_address(dial: Dial) -> None:
    """libzmq keeps it, and would deliver it to whoever binds the address, if it tried again."""
    address = free_address()
    link = dial(address)
    link.send(TASK)
    lost(link)
    with peer(address) as successor:
        assert not successor.has_message(0.25)  # by default libzmq tries again within 0.2 s


def test_a_reply_above_the_hard_limit_ends_the_link(
    dial: Dial, worker: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(size_limits, "BALANCER_FRAME_BYTES_LEAST", 1024**2)
    link = ready(dial(worker.address))
    link.send(TASK)
    worker.receive()
    worker.reply(msgpack.packb(bytes(size_limits.balancer_frame_bytes_max(MAX_BODY_BYTES))))
    assert lost(link) == WorkerLost(WORKER, "its connection closed")


# --- descriptors ----------------------------------------------------------------------------------


def test_links_that_come_and_go_leave_no_descriptor_behind(tmp_path: Path) -> None:
    """Ready ones, ones that nobody answers, and ones that are closed in the middle."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    (mark := tmp_path / "mark").write_bytes(b"\1")
    with context, peer() as worker:
        nobody = f"ipc://{tmp_path}/none"

        def cycle(number: int) -> None:
            address = nobody if number % 3 == 1 else worker.address
            target = Target(WORKER, address, is_ours=True, mark_path=str(mark))
            with closing(MarkedLink(context, target, 1)) as link:
                if number % 3 < 2:
                    read_until(link, WorkerLost if address == nobody else WorkerReady)

        for number in range(6):
            cycle(number)
        before = descriptors()
        for number in range(30):
            cycle(number)
        wait_until(lambda: descriptors() <= before + 3, what="libzmq has closed its descriptors")
