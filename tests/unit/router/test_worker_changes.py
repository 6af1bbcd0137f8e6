"""The launcher is told what happens to workers, and which it must start, stop or kill."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from balancer.protocol.vocabulary import CHUNK_STATUS, Outcome, WorkerId, WorkerReply
from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.core.actions import (
    AttemptFailed,
    Kill,
    Released,
    Replace,
    StartWorker,
    StopWorker,
)
from balancer.router.core.events import (
    ChunkArrived,
    ChunkAsked,
    SlotAdded,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)
from balancer.router.endpoint_slots import EndpointSlots
from balancer.router.reports.monitoring import Monitoring
from balancer.router.worker_changes import WorkerChanges
from tests.support.core.story import POOL, START, Story, request

FIRST = WorkerId("a", 1)


@pytest.fixture
def balancer():
    """A real core whose only worker has request 1, with a fake transport and launcher."""
    story, listeners, reports = Story("a"), {}, []
    story.at(START, request(1))
    transport = MagicMock(add_action_listener=listeners.__setitem__)
    transport.links.open = {}
    transport.links.endpoints.record_problem.return_value = False
    launcher, slots = MagicMock(send=reports.append), EndpointSlots(transport)
    changes = WorkerChanges(
        transport, story.core, Monitoring(str, FailedRequests({}, str)), launcher, slots
    )
    return SimpleNamespace(
        story=story, changes=changes, transport=transport, listeners=listeners, reports=reports
    )


@pytest.mark.parametrize(
    ("action", "op", "request_name"),
    [
        (Kill(FIRST, (1,)), "hung", "1"),
        (Kill(FIRST, (1,), is_unneeded=True), "unneeded", "1"),
        (Replace(FIRST, (1,)), "replace", "1"),
        (Released(FIRST), "released", None),
        (StartWorker(FIRST.slot), "start", None),
        (StopWorker(FIRST), "stop", None),
    ],
)
def test_a_decision_of_the_core_is_reported(balancer, action, op, request_name):
    balancer.listeners[type(action)](action)
    [report] = balancer.reports
    assert (report["op"], report["slot"], report.get("request")) == (op, FIRST.slot, request_name)


def test_a_worker_is_reported_when_it_is_ready_and_when_it_is_lost(balancer):
    balancer.changes.after_link_event(WorkerReady(FIRST))
    balancer.changes.before_loss(WorkerLost(FIRST, "it crashed"))
    ready, lost = balancer.reports
    assert ready == {"op": "ready", "slot": FIRST.slot, "incarnation": 1}
    assert (lost["op"], lost["cause"], lost["request"]) == ("lost", "it crashed", "1")


@pytest.mark.parametrize("lanes", [1, 4])
@pytest.mark.parametrize(("has_streamed", "why"), [(True, "died"), (False, "undelivered")])
def test_a_worker_held_an_unread_request_only_if_its_stream_had_begun(
    balancer, lanes, has_streamed, why
):
    story, worker = balancer.story, WorkerId("b", 1)
    story.at(START, SlotAdded("b", POOL), WorkerConnected(worker), WorkerReady(worker, lanes=lanes))
    story.at(START, request(2, stream="s"))
    lane = worker._replace(lane=int(lanes > 1))
    if has_streamed:
        chunk = ChunkArrived(lane, WorkerReply(Outcome.ANSWER, CHUNK_STATUS))
        story.at(START, chunk, ChunkAsked(request(3), "s"))
    loss = WorkerLost(worker, undelivered=lanes == 1, undelivered_lanes=(1,) * (lanes > 1))
    balancer.changes.before_loss(loss)
    assert (balancer.reports[0]["request"] is not None) is has_streamed
    assert [one.why for one in story.core.step(loss, START) if type(one) is AttemptFailed] == [why]


def test_a_worker_that_the_core_has_not_accepted_is_released(balancer):
    unknown = WorkerId("b-1", 1)
    balancer.changes.after_link_event(WorkerConnected(unknown))
    balancer.transport.perform.assert_called_once_with([Released(unknown)])
