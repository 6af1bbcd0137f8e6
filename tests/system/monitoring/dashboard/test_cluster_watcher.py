"""A cluster that is gone or silent, not there yet, or back again."""

import pytest

from tests.support.fakes.fake_cluster import FakeCluster, event, worker
from tests.support.waiting import wait_until
from tests.support.web.dashboard import REPLY_TIMEOUT, Dashboard, Reader


@pytest.mark.parametrize("how", ["gone", "silent"])
def test_the_dashboard_recovers_when_a_stopped_or_silent_cluster_returns(how):
    constants = {REPLY_TIMEOUT: 0.5} if how == "silent" else {}
    with (
        FakeCluster(worker("slow-1")) as cluster,
        Dashboard(cluster.name, constants=constants) as dashboard,
        Reader(dashboard) as reader,
    ):
        reader.wait_for("state", answers=True)
        cluster.emit(event("before"))
        reader.wait_for("event", text="before")
        _set(cluster, how, is_there=False)
        state = reader.wait_for("state", answers=False)
        assert state["status"]["workers"][0]["name"] == "slow-1", "what was last known stays"
        wait_until(lambda: dashboard.get("/status.json").status == 503)
        wait_until(lambda: dashboard.get("/readyz").status == 503)
        wait_until(lambda: dashboard.get("/metrics").text.endswith("failover_up 0.0\n"))
        assert dashboard.get("/healthz").status == 200
        _set(cluster, how, is_there=True)
        reader.wait_for("state", answers=True)
        wait_until(lambda: dashboard.get("/readyz").status == 200)
        cluster.emit(event("after"))
        reader.wait_for("event", text="after")
        with Reader(dashboard) as second:
            _, past = second.next()
    assert [one["text"] for one in past["events"]] == ["before", "after"], "nothing twice"


def _set(cluster: FakeCluster, how: str, *, is_there: bool) -> None:
    if how == "silent":
        cluster.is_silent = not is_there
    elif is_there:
        cluster.start()
    else:
        cluster.stop()


def test_the_dashboard_may_be_there_before_its_cluster() -> None:
    cluster = FakeCluster(worker("slow-1"))
    with Dashboard(cluster.name) as dashboard, Reader(dashboard) as reader:
        assert reader.next()[1] == {"points": [], "events": []}
        assert reader.wait_for("state")["status"] is None
        assert dashboard.get("/worker/slow-1.json").status == 404
        with cluster:
            reader.wait_for("state", answers=True)
