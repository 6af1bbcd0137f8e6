"""Our own REQ and REP sockets: what arrives, and how an end is told."""

import _socket
import os
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from random import Random

import pytest
import zmq

from balancer.net.own_sockets import BUFFER_BYTES, OwnRep, OwnReq, OwnSocket, connect
from balancer.wire.binary_task import pack_message, unpack_task
from balancer.wire.encoding import LARGE_BYTES
from balancer.wire.task import Task
from balancer.wire.zmtp.req_rep import FRAMES_MAX, JOINED_BYTES, REP, REQ, encode, encode_opening
from tests.support.waiting import PATIENCE_S, wait_until

MAX_BODY_BYTES = 20_000_000
TASK = [b"header", b"payload"]


@pytest.fixture
def pair() -> Iterator[tuple[OwnSocket, OwnSocket]]:
    ours, theirs = ends()
    with closing(ours), closing(theirs):
        yield ours, theirs


def ends() -> tuple[OwnSocket, OwnSocket]:
    ours, theirs = _socket.socketpair(_socket.AF_UNIX, _socket.SOCK_STREAM)
    req, rep = OwnReq(ours, MAX_BODY_BYTES), OwnRep(theirs, MAX_BODY_BYTES)
    assert req.receive() is rep.receive() is None  # the handshake
    return req, rep


def send_all(own: OwnReq, frames) -> None:
    assert own.offer(frames)
    while own.unsent:
        assert select.select([], [own], [], PATIENCE_S)[1]
        own.flush()
        assert not own.has_ended


def receive(own: OwnSocket) -> list[bytes]:
    """The next message, however many chunks it comes in."""
    while (frames := own.receive()) is None:
        assert not own.has_ended
        assert select.select([own], [], [], PATIENCE_S)[0]
    return frames


def test_a_task_goes_there_and_its_reply_comes_back(pair: tuple[OwnSocket, OwnSocket]) -> None:
    ours, theirs = pair
    for _ in range(3):
        assert theirs.receive() is None
        assert ours.offer(TASK)
        assert theirs.receive() == TASK
        theirs.send([b"done"])
        assert ours.receive() == [b"done"]
        assert ours.receive() is None
    assert not ours.has_ended
    assert not theirs.has_ended


def test_a_task_of_64_kib_is_taken_whole_without_waiting(pair: tuple[OwnSocket, OwnSocket]) -> None:
    ours, theirs = pair
    for own in pair:
        with socket.socket(fileno=os.dup(own.fileno())) as copy:
            for side in (socket.SO_SNDBUF, socket.SO_RCVBUF):
                assert copy.getsockopt(socket.SOL_SOCKET, side) >= BUFFER_BYTES
    for frames in ([bytes(LARGE_BYTES)], [bytes(64)] * (LARGE_BYTES // 64)):
        assert ours.offer(frames)
        assert theirs.receive() == frames


def test_a_large_reply_is_sent_while_it_is_read(pair: tuple[OwnSocket, OwnSocket]) -> None:
    ours, theirs = pair
    reply = [b"header", bytes(range(256)) * 50_000, b"the end"]
    sender = threading.Thread(target=theirs.send, args=[reply])
    sender.start()
    assert receive(ours) == reply
    sender.join()


def test_a_signal_does_not_cut_a_large_reply_short(pair):
    ours, theirs = pair
    reply, sender = [os.urandom(5_000_000)], threading.get_ident()
    signalled = threading.Event()

    def interrupt_and_receive():
        assert select.select([ours], [], [], PATIENCE_S)[0]
        signal.pthread_kill(sender, signal.SIGUSR1)
        assert signalled.wait(PATIENCE_S)
        return receive(ours)

    before = signal.signal(signal.SIGUSR1, lambda *_: signalled.set())
    try:
        with ThreadPoolExecutor(1) as thread:
            received = thread.submit(interrupt_and_receive)
            theirs.send(reply)
            assert received.result() == reply
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_a_reply_sent_before_a_close_is_read_first() -> None:
    for size in (1, BUFFER_BYTES - 1000):
        ours, theirs = ends()
        with closing(ours):
            ours.offer(TASK)
            theirs.receive()
            theirs.send([bytes(size)])
            theirs.close()
            assert ours.receive() == [bytes(size)]
            assert not ours.has_ended
            assert ours.receive() is None
            assert (ours.has_ended, ours.was_unread) == (True, False)


def test_a_close_in_the_middle_of_a_reply_gives_no_reply(pair: tuple[OwnSocket, OwnSocket]) -> None:
    raw, theirs = _socket.socketpair(_socket.AF_UNIX, _socket.SOCK_STREAM)
    with closing(OwnReq(raw, MAX_BODY_BYTES)) as ours:
        theirs.send(encode_opening(REP) + encode([b"whole"])[:-1])
        theirs.close()
        assert ours.receive() is None
        assert ours.has_ended


@pytest.mark.skipif(sys.platform != "linux", reason="its kernel tells")
def test_a_closed_socket_shows_whether_the_task_was_read() -> None:
    for has_read in (True, False):
        ours, theirs = ends()
        with closing(ours):
            ours.offer(TASK)
            if has_read:
                theirs.receive()
            theirs.close()
            assert ours.receive() is None
            assert (ours.has_ended, ours.was_unread) == (True, not has_read)


def test_only_a_reset_says_that_a_task_was_not_read(pair: tuple[OwnSocket, OwnSocket]) -> None:
    """Of any other error it is not known, and what is marked once must not go on."""
    ours, _ = pair
    ours.offer(TASK)
    ours.close()
    assert ours.receive() is None  # EBADF
    assert (ours.has_ended, ours.was_unread) == (True, False)


def test_an_offer_to_a_closed_peer_fails(pair: tuple[OwnSocket, OwnSocket]) -> None:
    ours, theirs = pair
    theirs.close()
    assert not ours.offer(TASK)
    assert ours.has_ended


@contextmanager
def beside_libzmq(listener, our_class, their_type):
    """Yield one of our sockets and a real one of libzmq, after their handshake."""
    listener.listen()
    with zmq.Context() as context, context.socket(their_type) as theirs:
        theirs.rcvtimeo, theirs.linger = int(PATIENCE_S * 1000), 0
        theirs.connect(f"ipc://{listener.getsockname()}")
        with closing(our_class(listener.accept()[0], MAX_BODY_BYTES)) as ours:
            wait_until(lambda: ours.receive() or ours.receiver.is_ready or ours.has_ended)
            yield ours, theirs


def messages_of_all_sizes():
    for size in (0, 1, 255, 256, LARGE_BYTES, JOINED_BYTES - 1, JOINED_BYTES, 10**6, 16 << 20):
        frame = Random(size).randbytes(size)
        yield from ([frame], [b"header", frame], [frame, b"", frame[:300]])
    yield [bytes([number % 256]) * number for number in range(FRAMES_MAX)]


@pytest.mark.slow
def test_libzmq_can_be_the_rep_end(listener):
    with beside_libzmq(listener, OwnReq, zmq.REP) as (ours, theirs):
        for frames in messages_of_all_sizes():
            send_all(ours, frames)
            assert theirs.recv_multipart() == frames
            theirs.send_multipart(frames)
            assert receive(ours) == frames


@pytest.mark.parametrize("route", [None, "short", "ü" * 200])
def test_libzmq_reads_a_request_of_the_fast_path(listener, route):
    task = Task(b"payload", "r1", 1, 2.5, 1000.25, route=route)
    with beside_libzmq(listener, OwnReq, zmq.REP) as (ours, theirs):
        assert ours.offer_message(pack_message(task))
        assert unpack_task(theirs.recv_multipart()) == task


@pytest.mark.slow
def test_libzmq_can_be_the_req_end(listener):
    with beside_libzmq(listener, OwnRep, zmq.REQ) as (ours, theirs):
        for frames in messages_of_all_sizes():
            theirs.send_multipart(frames)
            assert receive(ours) == frames
            ours.send(frames)
            assert theirs.recv_multipart() == frames


@pytest.mark.parametrize("sizes", [[60_000], [5_000_000], [1000] * 1000], ids=sum)
def test_a_small_buffer_never_blocks_the_balancers_end(pair, sizes):
    ours, theirs = pair
    with socket.socket(fileno=os.dup(ours.fileno())) as copy:
        copy.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
    frames = [os.urandom(size) for size in sizes]
    assert ours.offer(frames)
    assert not ours.was_unread, "a part of it has arrived"
    ours.flush()
    assert ours.unsent
    with ThreadPoolExecutor(1) as thread:
        received = thread.submit(receive, theirs)
        wait_until(lambda: not ours.unsent, step=ours.flush)
        assert received.result() == frames


def test_the_workers_end_reads_the_rest_of_a_large_frame_in_one_call(pair):
    ours, theirs = pair
    frame = os.urandom(15_000_000)
    assert ours.offer([frame])
    assert theirs.receiver.take(theirs.receive_chunk()) is None
    with ThreadPoolExecutor(1) as thread:
        chunk = thread.submit(theirs.receive_chunk)
        wait_until(chunk.done, step=ours.flush)
    assert theirs.receiver.take(chunk.result()) == [frame]


def test_a_reply_to_a_closed_peer_ends_the_own_socket_without_an_exception(
    pair: tuple[OwnSocket, OwnSocket],
) -> None:
    ours, theirs = pair
    ours.close()
    theirs.send([b"done"])
    assert theirs.has_ended


@pytest.mark.parametrize("data", [b"HTTP/1.1 400 Bad Request\r\n\r\n", bytes(100)])
def test_invalid_bytes_end_the_own_socket(data: bytes) -> None:
    raw, theirs = _socket.socketpair(_socket.AF_UNIX, _socket.SOCK_STREAM)
    with closing(OwnReq(raw, MAX_BODY_BYTES)) as ours, closing(theirs):
        theirs.send(data)
        assert ours.receive() is None
        assert (ours.has_ended, ours.was_unread) == (True, False)
        theirs.send(encode_opening(REP) + encode([b"x"]))
        assert ours.receive() is None, "what comes after it is not believed"


def test_a_default_socket_timeout_of_user_code_does_not_apply(
    pair: tuple[OwnSocket, OwnSocket],
) -> None:
    _socket.setdefaulttimeout(0.01)
    try:
        ours, theirs = ends()
    finally:
        _socket.setdefaulttimeout(None)
    with closing(ours), closing(theirs):
        sender = threading.Thread(target=theirs.send, args=[[bytes(5_000_000)]])
        sender.start()
        sender.join(0.1)  # Not to wait for something: so long nobody reads.
        assert receive(ours) == [bytes(5_000_000)]
        sender.join()
        assert not theirs.has_ended


@pytest.mark.skipif(not hasattr(socket, "MSG_NOSIGNAL"), reason="needs MSG_NOSIGNAL")
def test_a_broken_pipe_does_not_kill_a_process_with_the_default_sigpipe_action() -> None:
    code = """
import _socket, signal
from balancer.net.own_sockets import OwnRep
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
for size in (1, 1_000_000):
    ours, theirs = _socket.socketpair(_socket.AF_UNIX, _socket.SOCK_STREAM)
    own = OwnRep(ours, 1000)
    theirs.close()
    own.send([bytes(size)])
    assert own.has_ended and OwnRep(ours, 1000).has_ended
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, timeout=PATIENCE_S)
    assert done.returncode == 0, (done.returncode, -signal.SIGPIPE, done.stderr)


# --- the way to a listener ------------------------------------------------------------------------


@pytest.fixture
def listener(tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "s"))
        yield listener


def test_a_task_waits_for_the_ready_of_a_worker_that_has_not_accepted_yet(listener):
    listener.listen(1)
    with closing(connect(listener.getsockname(), MAX_BODY_BYTES)) as ours:
        assert ours.offer(TASK)
        ours.flush()
        assert ours.was_unread
        connection, _ = listener.accept()
        assert connection.recv(1000, socket.MSG_PEEK) == encode_opening(REQ)
        with closing(OwnRep(connection, MAX_BODY_BYTES)) as theirs:
            assert ours.receive() is None
            ours.flush()
            assert theirs.receive() == TASK


def test_connecting_to_a_path_without_a_listener_raises(
    tmp_path: Path, listener: socket.socket
) -> None:
    for path in (str(tmp_path / "nothing"), listener.getsockname()):
        with pytest.raises(OSError, match=r"No such file|refused"):
            connect(path, MAX_BODY_BYTES)


def test_a_full_backlog_is_not_waited_for(listener: socket.socket) -> None:
    listener.listen(1)
    # macOS refuses the connection, and Linux says that it would block.
    with ExitStack() as stack, pytest.raises((BlockingIOError, ConnectionRefusedError)):  # noqa: PT012
        for _ in range(10):
            stack.enter_context(closing(connect(listener.getsockname(), MAX_BODY_BYTES)))


def test_a_socket_whose_peer_has_left_before_the_handshake_has_ended() -> None:
    ours, theirs = socket.socketpair()
    theirs.close()
    with ours:
        assert OwnRep(ours, 1000).has_ended
