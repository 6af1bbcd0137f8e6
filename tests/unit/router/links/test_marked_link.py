"""The link to a local worker is lost, and the worker's mark tells whether it had begun."""

from contextlib import closing

import msgpack
import pytest

from balancer.protocol.net.begun_mark import create_mark
from balancer.protocol.vocabulary import Exit
from balancer.router.core.actions import Continue, Forward, ForwardBatch
from balancer.router.core.events import ReplyArrived, WorkerLost
from balancer.router.links import all_links
from balancer.router.links.marked_link import HARMLESS_BYTES
from tests.support.waiting import NEVER_S
from tests.unit.router.transport_loop import WORKER

CLOSED = "its connection closed"
DIED = WorkerLost(WORKER, CLOSED)
UNDELIVERED = WorkerLost(WORKER, CLOSED, undelivered=True)


@pytest.fixture
def mark(loop, worker, tmp_path, monkeypatch):
    """Connect to the worker, and yield its view of the mark."""
    monkeypatch.setattr(all_links, "EXIT_TIMEOUT_S", NEVER_S)
    monkeypatch.setattr(all_links, "EXIT_GRACE_S", NEVER_S)
    with closing(create_mark(path := str(tmp_path / "mark"))) as mark:
        loop.connect(worker.address, mark_path=path)
        yield mark


@pytest.fixture
def disconnect(loop, worker):
    def disconnect():
        worker.close(linger_ms=0)
        loop.wait_for_unread_death()

    return disconnect


@pytest.fixture
def awaiting_exit(loop, mark, disconnect):
    """Leave a request unread on a link that is lost."""
    told = []
    loop.transport.links.on_awaiting_exit = told.append
    loop.forward(loop.request("x"))
    disconnect()
    loop.assert_idle()
    assert told == [UNDELIVERED]


def report_exit(loop):
    loop.transport.links.record_exit(WORKER, Exit("killed by SIGKILL"), is_crash=False)


def test_an_unread_request_is_undelivered_once_its_worker_has_exited(loop, awaiting_exit):
    report_exit(loop)
    assert loop.next() == UNDELIVERED


def test_the_exit_may_be_reported_before_the_disconnect(loop, mark, disconnect):
    loop.forward(loop.request("x"))
    report_exit(loop)
    disconnect()
    assert loop.next() == UNDELIVERED


def test_a_request_that_is_begun_during_the_wait_may_have_run(loop, mark, awaiting_exit):
    mark[0] = 1
    report_exit(loop)
    assert loop.next() == DIED


def test_a_request_may_have_run_if_its_worker_outlives_the_wait(loop, awaiting_exit, clock):
    clock.now += 2 * NEVER_S
    assert loop.next() == DIED


def test_a_begun_request_waits_to_learn_how_its_worker_has_ended(loop, mark, disconnect):
    loop.forward(loop.request("x"))
    mark[0] = 1
    disconnect()
    loop.assert_idle()
    loop.transport.links.record_exit(WORKER, exit := Exit("killed by SIGSEGV"), is_crash=True)
    lost = loop.next()
    assert (lost, lost.exit) == (WorkerLost(WORKER, CLOSED, is_crash=True), exit)


def test_the_loss_of_an_idle_worker_does_not_wait(loop, mark, disconnect):
    disconnect()
    assert loop.next() == DIED


def test_a_message_that_the_link_refuses_leaves_the_mark_alone(loop, mark):
    loop.forward(loop.request("x"))
    mark[0] = 1
    loop.forward(loop.request("y"))
    assert mark[0] == 1


@pytest.mark.parametrize(("size_bytes", "event"), [(1, UNDELIVERED), (HARMLESS_BYTES // 2, DIED)])
def test_a_batch_counts_as_begun_if_its_requests_together_are_large(
    loop, mark, disconnect, size_bytes, event
):
    forwards = [Forward(WORKER, loop.request(bytes(size_bytes)), 1, 2.5, 9.5) for _ in range(2)]
    loop.transport.perform([ForwardBatch(WORKER, tuple(forwards))])
    report_exit(loop)
    disconnect()
    assert loop.next() == event


def test_the_next_chunk_of_a_stream_counts_as_begun(loop, worker, mark, disconnect):
    loop.forward(request := loop.request("x"))
    worker.receive()
    mark[0] = 1
    worker.reply(msgpack.packb("chunk"))
    assert isinstance(loop.next(), ReplyArrived)
    loop.transport.perform([Continue(Forward(WORKER, request, 1, 2.5, 9.5))])
    report_exit(loop)
    disconnect()
    assert loop.next() == DIED


def test_the_empty_mark_of_a_full_disk_is_not_believed(loop, worker, disconnect, tmp_path):
    (path := tmp_path / "mark").touch()
    loop.connect(worker.address, mark_path=str(path))
    loop.forward(loop.request("x"))
    report_exit(loop)
    disconnect()
    assert loop.next() == DIED
