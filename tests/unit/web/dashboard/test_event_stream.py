"""The stream of events that the page follows."""

import time
from contextlib import ExitStack

import pytest

from balancer.web.dashboard.cluster_watcher import POLL_INTERVAL_MIN_S
from balancer.web.dashboard.event_stream import VIEWERS_MAX
from tests.support.fakes.fake_cluster import FakeCluster, event, worker
from tests.support.waiting import NEVER_S, wait_until
from tests.support.web.dashboard import POLL_INTERVAL, Dashboard, Reader

pytestmark = pytest.mark.needs("httptools", "starlette", "prometheus_client")


@pytest.mark.slow
def test_the_stream_begins_with_the_history_and_continues_with_the_state(dashboard):
    with Reader(dashboard) as reader:
        name, past = reader.next()
        assert (name, past.keys()) == ("past", {"points", "events"})
        name, state = reader.next()
        assert (name, state["answers"], state["admin"]) == ("state", True, True)
        names = [one["name"] for one in state["status"]["workers"]]
        assert names == ["slow-1", "slow-2", "slow-3", "quick-1"]
        point = wait_until(lambda: reader.wait_for("state")["point"], what="a point")
    assert point["answers_per_s"] == 0.0


def test_viewers_above_the_limit_are_refused_until_places_are_free(dashboard):
    def admitted():
        with ExitStack() as stack:
            readers = [stack.enter_context(Reader(dashboard)) for _ in range(VIEWERS_MAX + 3)]
        return sum(reader.status == 200 for reader in readers)

    for _ in range(2):  # the places become free again
        wait_until(lambda: admitted() == VIEWERS_MAX)


@pytest.fixture
def unpolled():
    """A cluster, and a dashboard that asks for its status again only after an event."""
    with (
        FakeCluster(worker("slow-1")) as cluster,
        Dashboard(cluster.name, constants={POLL_INTERVAL: NEVER_S}) as dashboard,
    ):
        dashboard.wait_for_status()
        yield cluster, dashboard


def test_events_reach_all_viewers_without_a_poll_and_without_hidden_fields(unpolled):
    cluster, dashboard = unpolled
    with ExitStack() as stack:
        readers = [stack.enter_context(Reader(dashboard)) for _ in range(6)]
        cluster.emit(event("hello\x1b[2J", event="died", body="secret"))
        for reader in readers:
            got = reader.wait_for("event", source="slow-1", event="died")
            assert got["text"] == r"hello\u001b[2J"
            assert "body" not in got
    assert len(cluster.asked_for("status")) == 1


@pytest.mark.slow
def test_worker_events_cause_status_polls_at_a_limited_rate(unpolled):
    cluster, dashboard = unpolled

    def polls_after_an_event():
        cluster.emit(event("storm", worker="slow-1"))
        return len(cluster.asked_for("status"))

    with Reader(dashboard) as reader:
        began_at = time.monotonic()
        cluster.set_worker("slow-1", state="down")
        wait_until(lambda: polls_after_an_event() >= 4)
        assert time.monotonic() - began_at >= 2 * POLL_INTERVAL_MIN_S
        wait_until(lambda: reader.wait_for("state")["status"]["workers"][0]["state"] == "down")
