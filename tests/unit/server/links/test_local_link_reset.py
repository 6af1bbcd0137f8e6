"""The heartbeat's connection to a local worker ends while our own socket is still open."""

import sys
from contextlib import closing

import pytest

from balancer.core.actions import Continue, Forward
from balancer.core.events import ReplyArrived, WorkerLost
from balancer.core.vocabulary import Outcome, WorkerReply
from balancer.server.links import all_links
from tests.support.waiting import NEVER_S
from tests.unit.server.links.linking import ANSWER
from tests.unit.server.transport_loop import WORKER

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="its kernel tells who has read")

CLOSED = "its connection closed"
DIED = WorkerLost(WORKER, CLOSED)


@pytest.fixture
def own(loop, worker, beside, monkeypatch):
    """The worker's end of our own socket."""
    monkeypatch.setattr(all_links, "RESET_TIMEOUT_S", NEVER_S)
    loop.connect(worker.address, own_socket_path=beside.path)
    with closing(beside.accept()) as own:
        yield own


@pytest.fixture
def end_heartbeat(loop, worker):
    def end_heartbeat():
        worker.close(linger_ms=0)
        loop.wait_for_unread_death()

    return end_heartbeat


@pytest.fixture
def await_reset(loop, own, end_heartbeat):
    """Return a function that leaves a ``once`` request unread on a link that is lost."""

    def await_reset():
        told = []
        loop.transport.links.tell_launcher_of_loss = lambda *report: told.append(report)
        loop.forward(loop.request("x", once=True))
        end_heartbeat()
        loop.assert_idle()
        assert told == [(WORKER, CLOSED)]

    return await_reset


def test_an_unread_once_request_is_undelivered_if_the_reset_comes_last(loop, own, await_reset):
    await_reset()
    own.close()
    assert loop.next() == WorkerLost(WORKER, CLOSED, undelivered=True)


def test_a_once_request_that_is_read_during_the_wait_may_have_run(loop, own, await_reset):
    await_reset()
    assert own.receive()
    own.close()
    assert loop.next() == DIED


def test_a_worker_that_wakes_up_during_the_wait_can_still_answer(loop, own, await_reset):
    await_reset()
    assert own.receive()
    own.send([ANSWER])
    assert loop.next() == ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER))


def test_a_once_request_may_have_run_if_its_worker_outlives_the_wait(loop, await_reset, clock):
    await_reset()
    clock.now += NEVER_S
    assert loop.next() == DIED


def test_a_once_request_that_was_read_does_not_wait(loop, own, end_heartbeat):
    loop.forward(loop.request("x", once=True))
    assert own.receive()
    end_heartbeat()
    assert loop.next() == DIED


@pytest.mark.parametrize(
    ("size_bytes", "once"), [(1, False), (5_000_000, True)], ids=["ordinary", "sent in pieces"]
)
def test_a_request_that_gains_nothing_by_a_reset_does_not_wait(
    loop, own, end_heartbeat, size_bytes, once
):
    loop.forward(loop.request(bytes(size_bytes), once=once))
    end_heartbeat()
    assert loop.next() == DIED


def test_the_next_chunk_of_a_once_stream_does_not_wait(loop, own, end_heartbeat):
    request = loop.request("x", once=True)
    loop.forward(request)
    assert own.receive()
    own.send([ANSWER])
    loop.next()
    loop.transport.links.tell_launcher_of_loss = lambda *report: pytest.fail("it waits")
    loop.transport.perform([Continue(Forward(WORKER, request, 1, 2.5, 1_000.25))])
    end_heartbeat()
    assert loop.next() == DIED
