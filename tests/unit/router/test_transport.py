"""All sockets on one loop: events in, actions out, and nothing that grows with idle workers."""

import signal
import socket
import sys
import threading
from contextlib import closing
from itertools import islice
from pathlib import Path
from selectors import EVENT_READ

import msgpack
import pytest
import zmq

from balancer.client.call import hello_frames
from balancer.protocol.vocabulary import ClientId, Outcome, Reason, RequestId, WorkerId, WorkerReply
from balancer.protocol.wire import worker_messages
from balancer.router.core.actions import Answer, Forget, Forward, ForwardBatch, Refuse, ReplyDropped
from balancer.router.core.events import ClientGone, Event, ReplyArrived, RequestArrived, WorkerLost
from balancer.router.links import worker_heartbeat
from balancer.router.links.worker_heartbeat import SILENCE_MAX_S
from balancer.router.transport import NAP_S, SETTLE_MAX_S, STALL_S
from tests.support.fakes.worker_peers import Peer, peer_process
from tests.support.processes import descriptors
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.router.transport_loop import WORKER, Clock, Loop

GONE = ClientGone(ClientId(b"somebody"))


# --- one request ----------------------------------------------------------------------------------


def test_a_request_goes_to_its_worker_and_the_answer_to_its_client(
    loop: Loop, worker: Peer
) -> None:
    loop.connect(worker.address)
    request = loop.request("do it")
    loop.forward(request)
    header, payload = worker.receive()
    name = loop.transport.request_name(request)
    assert msgpack.unpackb(header) == {
        "id": name,
        "attempt": 1,
        "remaining_ms": 2500,
        "plain": True,
    }
    assert msgpack.unpackb(payload) == "do it"
    worker.reply(msgpack.packb("done"))
    event = loop.next()
    assert isinstance(event, ReplyArrived)
    loop.perform(Answer(request, WORKER, event.reply, 1, ()))
    assert msgpack.unpackb(loop.client.recv_multipart()[-1])["body"] == "done"


def test_a_local_worker_without_a_mark_is_served(loop: Loop, worker: Peer, tmp_path: Path) -> None:
    loop.connect(worker.address, mark_path=str(tmp_path / "nobody"))
    loop.forward(loop.request("small"))
    assert msgpack.unpackb(worker.receive()[-1]) == "small"
    worker.reply(msgpack.packb("done"))
    assert isinstance(loop.next(), ReplyArrived)


def test_a_worker_that_shares_our_clock_gets_the_expiry_time(loop: Loop, worker: Peer) -> None:
    loop.connect(worker.address, is_ours=True)
    loop.forward(loop.request("x"))
    assert worker_messages.decode_task(worker.receive()).expires_at == 1_000.25


def test_only_a_worker_that_shares_our_clock_gets_the_expiry_times_of_a_batch(
    loop: Loop, worker: Peer, other: Peer
) -> None:
    for end, id, is_ours in ((worker, WORKER, True), (other, WorkerId("w-2", 1), False)):
        loop.connect(end.address, id, is_ours=is_ours)
        tries = (
            Forward(id, loop.request("x"), 1, 0.25, 1_000.25),
            Forward(id, loop.request("y"), 2, 0.5, 1_000.5),
        )
        loop.perform(ForwardBatch(id, tries))
        told = [task.expires_at for task in worker_messages.decode_batch(end.receive())]
        assert told == ([1_000.25, 1_000.5] if is_ours else [None, None])


def test_a_once_request_is_sent_to_a_worker_only_after_the_launcher_has_its_id(
    loop: Loop, worker: Peer
) -> None:
    loop.connect(worker.address)
    for is_stuck in (True, False):
        loop.is_launcher_stuck = is_stuck
        header = msgpack.packb({"once": True, "id": str(is_stuck)})
        loop.client.send_multipart([b"", header, msgpack.packb("x")])
        arrived = loop.next()
        assert isinstance(arrived, RequestArrived)
        loop.forward(arrived.request)
        assert loop.once_names.pop() == arrived.id
        if is_stuck:
            # The worker is free for others, and the request has not run.
            assert loop.next() == ReplyArrived(WORKER, WorkerReply(Outcome.EXPIRED))
            assert not worker.has_message(0.02)
    assert worker.receive()[-1] == msgpack.packb("x")
    loop.forward(loop.request("often"))
    assert loop.once_names == []


def test_a_refusal_goes_to_its_client(loop: Loop) -> None:
    request = loop.request("x")
    loop.perform(Refuse(request, Reason.NO_WORKERS))
    assert msgpack.unpackb(loop.client.recv_multipart()[-1])["reason"] == "no_workers"


def test_reply_dropped_and_forget_cause_no_event(loop: Loop) -> None:
    request = loop.request("x")
    loop.perform(ReplyDropped(WORKER, request), Forget(request))
    loop.assert_idle()


def test_a_task_for_a_worker_without_a_link_is_undelivered(loop: Loop) -> None:
    loop.forward(loop.request("x"))
    assert loop.next() == WorkerLost(WORKER, "it had already disconnected", undelivered=True)


def test_a_task_for_a_worker_that_owes_a_reply_is_undelivered(loop: Loop, worker: Peer) -> None:
    loop.connect(worker.address)
    first, second = loop.request(1), loop.request(2)
    loop.forward(first)
    loop.forward(second)
    assert loop.next() == WorkerLost(WORKER, "it had already disconnected", undelivered=True)


# --- the loop -------------------------------------------------------------------------------------


def test_poll_sleeps_exactly_until_its_deadline(loop: Loop, clock: Clock) -> None:
    loop.request("first")
    assert clock.poll(0.3, has_no_idle_worker=False) == []
    assert clock.waited_s == pytest.approx(0.3)


def test_constant_arrivals_after_a_stall_do_not_delay_the_timers_without_limit(
    loop: Loop, clock: Clock
) -> None:
    """Every arrival is a reason to read on, but requests arrive for as long as there are clients;
    so a request whose time was up would be answered seconds late."""

    def arrive() -> None:
        clock.now += SETTLE_MAX_S / 4
        loop.transport.emit(GONE)

    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.send(b"always readable")
        loop.transport.selector.register(ours, EVENT_READ, arrive)
        arrived = list(islice(loop.transport.poll(clock.now - 2 * STALL_S), 100))
        loop.transport.selector.unregister(ours)
    assert len(arrived) in (5, 6), "one before the stall is noticed, and those of SETTLE_MAX_S"
    # Otherwise the timers of that time would be late again, and begin the next stall.
    assert loop.transport.read_at == pytest.approx(clock.now - SETTLE_MAX_S / 4, abs=1e-6, rel=0)


def test_what_arrives_during_a_second_pause_is_read_before_the_timers(
    loop: Loop, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A wait that SIGSTOP has interrupted ends without reporting what has arrived."""
    waits = iter(["before the first pause is noticed", "paused", "arrives"])

    def wait(timeout_s: float) -> bool:
        happens = next(waits, "nothing")
        if happens == "paused":
            clock.now += 1.0
        elif happens == "arrives":
            loop.transport.emit(GONE)
        return happens == "arrives"

    monkeypatch.setattr(loop.transport.selector, "run_callbacks", wait)
    assert list(loop.transport.poll(clock.now - 2 * STALL_S)) == [GONE]


def test_an_emitted_event_is_returned_without_waiting(loop: Loop, clock: Clock) -> None:
    loop.transport.emit(GONE)
    assert (clock.poll(has_no_idle_worker=False), clock.waited_s) == ([GONE], 0)


@pytest.mark.slow
def test_no_message_is_missed_while_client_and_worker_send_at_the_same_time(loop: Loop) -> None:
    """Everybody sends while everybody reads, and the loop may sleep only when nothing is left."""
    number = 500
    with peer_process() as worker:
        loop.connect(worker.address)
        thread = threading.Thread(target=_send_many, args=(loop.client, number))
        thread.start()
        waiting: list[RequestId] = []
        current: RequestId | None = None
        answered = 0
        while answered < number:
            event = loop.next()
            if isinstance(event, RequestArrived):
                waiting.append(event.request)
            else:
                assert isinstance(event, ReplyArrived)
                loop.perform(Answer(current, WORKER, event.reply, 1, ()))
                current, answered = None, answered + 1
            if current is None and waiting:
                current = waiting.pop(0)
                loop.forward(current)
        thread.join()
        bodies = [msgpack.unpackb(loop.client.recv_multipart()[-1])["body"] for _ in range(number)]
        assert bodies == list(range(number))


def _ask_while_nobody_is_free(loop: Loop, payload: object = "second") -> None:
    """One request has just been read; another lies there to be read."""
    loop.request("first")
    loop.client.send_multipart([b"", msgpack.packb(payload)])
    loop.wait_for_unread_request()


def _kinds(events: list[Event]) -> list[type[Event]]:
    return [type(event) for event in events]


@pytest.mark.parametrize(
    ("has_no_idle_worker", "due_in_s", "unread_s"),
    [(True, PATIENCE_S, NAP_S), (False, PATIENCE_S, 0), (True, NAP_S / 4, NAP_S / 4)],
)
def test_reading_is_delayed_only_if_no_worker_is_idle_and_no_timer_is_due(
    loop: Loop, clock: Clock, has_no_idle_worker: bool, due_in_s: float, unread_s: float
) -> None:
    _ask_while_nobody_is_free(loop)
    assert _kinds(clock.poll(due_in_s, has_no_idle_worker=has_no_idle_worker)) == [RequestArrived]
    assert clock.waited_s == pytest.approx(unread_s, abs=1e-6)


@pytest.mark.parametrize(
    ("priority", "first_turn"), [(1, [ReplyArrived]), (2, [RequestArrived, ReplyArrived])]
)
def test_a_reply_is_read_before_delayed_requests_unless_these_may_have_a_higher_priority(
    loop: Loop, clock: Clock, worker: Peer, priority: int, first_turn: list[type[Event]]
) -> None:
    loop.connect(worker.address)
    loop.forward(loop.request("work", priority=priority))
    worker.receive()
    _ask_while_nobody_is_free(loop)
    worker.reply(msgpack.packb("done"))
    loop.wait_for_unread_reply()
    assert _kinds(clock.poll()) == first_turn
    if RequestArrived not in first_turn:
        assert _kinds(clock.poll(has_no_idle_worker=False)) == [RequestArrived]


def test_delayed_reading_ends_at_the_deadline_of_the_poll(loop: Loop, clock: Clock) -> None:
    loop.request("first")
    assert clock.poll(NAP_S / 2) == []
    assert clock.waited_s == pytest.approx(NAP_S / 2, abs=1e-6)


def test_an_emitted_event_is_not_delayed_while_all_workers_are_busy(
    loop: Loop, clock: Clock
) -> None:
    _ask_while_nobody_is_free(loop)
    loop.transport.emit(GONE)
    assert (_kinds(clock.poll())[0], clock.waited_s) == (ClientGone, 0)


def _send_many(client: zmq.Socket[bytes], number: int) -> None:
    for n in range(number):
        client.send_multipart([b"", msgpack.packb(n)])


def test_a_round_trip_makes_no_call_for_an_idle_worker(worker: Peer, other: Peer) -> None:
    idle = 32
    with closing(Loop(links=idle + 1)) as loop:
        loop.connect(worker.address)
        request = loop.request("x")
        alone = min(_calls_of_a_round_trip(loop, worker, request) for _ in range(20))
        for number in range(idle):
            loop.connect(other.address, WorkerId(f"idle-{number}", 1))
        crowded = min(_calls_of_a_round_trip(loop, worker, request) for _ in range(20))
    assert 0 < crowded < alone + idle


def _calls_of_a_round_trip(loop: Loop, worker: Peer, request: RequestId) -> int:
    events: list[str] = []
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        loop.forward(request)
        worker.receive()
        worker.reply(b"\xc0")
        assert isinstance(loop.next(), ReplyArrived)
    finally:
        sys.setprofile(None)
    return events.count("call") + events.count("c_call")


# --- closing --------------------------------------------------------------------------------------


def test_closing_sends_the_last_reply_and_leaves_no_descriptor(
    worker: Peer, tmp_path: Path
) -> None:
    before = descriptors()
    loop = Loop()
    loop.connect(worker.address)
    request = loop.request("x")
    loop.transport.links.endpoints.add("static-1", f"ipc://{tmp_path}/none", probe=False)
    loop.perform(Refuse(request, Reason.DRAINING))
    loop.transport.close()
    assert msgpack.unpackb(loop.client.recv_multipart()[-1])["reason"] == "draining"
    loop.close_client()
    wait_until(lambda: descriptors() <= before + 1)


@pytest.mark.parametrize("is_open", [False, True])
def test_no_goodbye_is_sent_while_a_request_has_no_reply(loop, is_open):
    loop.client.send_multipart(hello_frames())
    request = loop.request("work")
    if not is_open:
        loop.perform(Forget(request, 0.0))
    loop.transport.flush()
    loop.client.recv_multipart()  # the welcome
    with loop.client.get_monitor_socket(zmq.EVENT_DISCONNECTED) as monitor:
        loop.transport.close()
        assert monitor.poll(PATIENCE_S * 1000)
        loop.client.disable_monitor()
    assert bool(loop.client.poll(0)) != is_open


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux counts a connection's bytes")
def test_the_core_learns_which_workers_are_silent(loop, monkeypatch):
    reports = []
    loop.transport.links._silence_scale_s = lambda worker, silent: reports.append([*silent]) or 0.0
    with peer_process() as frozen:
        loop.connect(frozen.address)
        frozen.signal(signal.SIGSTOP)
        monkeypatch.setattr(worker_heartbeat, "SILENCE_MAX_S", SILENCE_MAX_S)
        assert loop.next().is_silent
    assert reports == [[WORKER]]
