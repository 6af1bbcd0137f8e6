"""The end of a worker is reported once, and a request that it never got is undelivered."""

import select
import time

from balancer.protocol.vocabulary import Exit, Outcome, WorkerId, WorkerReply
from balancer.router.core.actions import Forward, Released
from balancer.router.core.events import (
    Event,
    ReplyArrived,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)
from balancer.router.links.all_links import EXIT_GRACE_S
from balancer.router.links.worker_socket import Target
from tests.support.fakes.worker_peers import Peer
from tests.support.processes import descriptors
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.router.transport_loop import OTHER, WORKER, Clock, Loop


def test_a_lost_worker_is_reported_once_and_its_link_closed(loop: Loop, other: Peer) -> None:
    loop.connect(other.address, OTHER)  # the first socket brings descriptors that stay
    request = loop.request("x")
    before = descriptors()
    worker = Peer()
    loop.connect(worker.address)
    worker.close()
    assert loop.next() == WorkerLost(WORKER, "its connection closed")
    loop.assert_idle()
    loop.forward(request)
    assert loop.next() == WorkerLost(WORKER, "it had already disconnected", undelivered=True)
    wait_until(lambda: descriptors() <= before)


def test_a_once_task_for_a_dead_worker_is_reported_as_undelivered_and_the_link_is_closed(
    loop: Loop, other: Peer
) -> None:
    """Whether the task was delivered decides whether another worker may have it; and to look reads
    the news of the death, for which nothing else will wake the loop."""
    loop.connect(other.address, OTHER)  # the first socket brings descriptors that stay
    request = loop.request("x", once=True)
    before = descriptors()
    worker = Peer()
    loop.connect(worker.address)
    worker.close()
    loop.wait_for_unread_death()
    loop.forward(request)
    first, second = loop.next(), loop.next()
    assert (first, second) == (
        WorkerLost(WORKER, "it had already disconnected", undelivered=True),
        WorkerLost(WORKER, "its connection closed", undelivered=True),
    )
    wait_until(lambda: descriptors() <= before)


def test_an_ordinary_task_for_a_dead_worker_gives_only_the_worker_lost_event(
    loop: Loop,
) -> None:
    request = loop.request("x")
    worker = Peer()
    loop.connect(worker.address)
    worker.close()
    loop.wait_for_unread_death()
    loop.forward(request)
    assert loop.next() == WorkerLost(WORKER, "its connection closed")


def test_a_task_forwarded_in_the_turn_of_its_workers_death_is_undelivered(loop: Loop) -> None:
    """The worker's last reply and its end come in one turn; the reply brings it the next task."""
    first, second = loop.request("x"), loop.request("y", once=True)
    worker = Peer()
    loop.connect(worker.address)
    loop.forward(first)
    worker.receive()
    worker.reply(b"\xc0")
    worker.close()
    link = loop.transport.links.open[WORKER]
    for descriptor in link.filenos():
        assert select.select([descriptor], [], [], PATIENCE_S)[0]
    events: list[Event] = []
    for event in loop.transport.poll(time.monotonic() + PATIENCE_S):
        events.append(event)
        if len(events) == 1:
            loop.transport.perform([Forward(WORKER, second, 1, 2.5, 1_000.25)])
    assert isinstance(events.pop(0), ReplyArrived)
    lost = [event for event in events if isinstance(event, WorkerLost)]
    assert [event.undelivered for event in lost] == [True, True]


def test_a_task_forwarded_to_the_second_of_two_dead_workers_is_undelivered(
    loop: Loop,
) -> None:
    """A request that was lost with the first of them is decided to go to the second."""
    request = loop.request("x", once=True)
    workers = {WORKER: Peer(), OTHER: Peer()}
    for name, worker in workers.items():
        loop.connect(worker.address, name)
    for name, worker in workers.items():
        worker.close()
        loop.wait_for_unread_death(name)
    lost: list[WorkerLost] = []
    for event in loop.transport.poll(time.monotonic() + PATIENCE_S):
        if isinstance(event, WorkerLost):
            lost.append(event)
            if len(lost) == 1:
                second = OTHER if event.worker == WORKER else WORKER
                loop.transport.perform([Forward(second, request, 1, 2.5, 1_000.25)])
    assert {event.worker for event in lost[:2]} == {WORKER, OTHER}
    assert lost[1].undelivered


def test_an_exit_that_the_link_does_not_notice_loses_the_worker_after_a_grace_time(
    loop: Loop, worker: Peer
) -> None:
    """A child of the dead worker may still hold its connection."""
    loop.connect(worker.address, is_ours=True)
    noted_at = time.monotonic()
    loop.transport.links.record_exit(WORKER, Exit("killed by SIGKILL"), is_crash=False)
    assert loop.next() == WorkerLost(WORKER, "killed by SIGKILL")
    assert time.monotonic() - noted_at >= EXIT_GRACE_S
    loop.assert_idle()


def test_the_last_reply_comes_before_the_exit_that_the_launcher_reports(
    loop: Loop, clock: Clock, worker: Peer
) -> None:
    loop.connect(worker.address, is_ours=True)
    loop.forward(loop.request("x"))
    worker.receive()
    worker.reply(b"\x01")
    loop.transport.links.record_exit(WORKER, Exit("exited with code 0"), is_crash=True)
    reply = WorkerReply(Outcome.ANSWER, value=b"\x01")
    assert loop.next() == ReplyArrived(WORKER, reply)
    clock.now += EXIT_GRACE_S
    assert loop.next() == WorkerLost(WORKER, "exited with code 0", is_crash=True)


def test_an_exit_that_the_link_has_noticed_is_reported_once(loop: Loop, clock: Clock) -> None:
    worker = Peer()
    loop.connect(worker.address, is_ours=True)
    loop.transport.links.record_exit(WORKER, Exit("killed by SIGKILL"), is_crash=False)
    worker.close()
    assert loop.next() == WorkerLost(WORKER, "its connection closed")
    clock.now += EXIT_GRACE_S
    loop.assert_idle()


def test_the_exit_of_an_old_process_does_not_affect_its_successor(
    loop: Loop, clock: Clock, worker: Peer
) -> None:
    successor = WorkerId("w-1", 2)
    loop.connect(worker.address, successor)
    loop.transport.links.record_exit(WORKER, Exit("killed by SIGKILL"), is_crash=False)
    clock.now += EXIT_GRACE_S
    loop.assert_idle()


def test_a_released_worker_with_lanes_disconnects_before_its_socket_is_closed(loop: Loop) -> None:
    """In the other order, libzmq may abort the balancer."""
    worker, links = Peer(), loop.transport.links
    links.dial(Target(WORKER, worker.address, is_ours=True, has_lanes=True))
    assert [type(loop.next()), type(loop.next())] == [WorkerConnected, WorkerReady]
    socket = links.open[WORKER]._socket
    loop.transport.perform([Released(WORKER)])

    def is_closed() -> bool:
        assert not list(loop.transport.poll(time.monotonic()))
        return socket.closed

    was_closed_early = is_closed()
    worker.close()
    wait_until(is_closed)
    assert not was_closed_early
