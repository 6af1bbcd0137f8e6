"""What the dashboard gets from a real cluster about failed requests."""

from contextlib import contextmanager

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.support.web.gateway import gateway


@contextmanager
def watched(*arguments):
    """Yield the clients of a cluster's gateway and of its dashboard."""
    port = free_port()
    options = "-w", "1", "--dashboard", f"127.0.0.1:{port}", *LONG_TIMEOUTS
    with gateway(*arguments, *options, workers=1) as api:
        api.cluster.wait_for_log(f"on http://127.0.0.1:{port}/")
        dashboard = HttpClient(port)
        wait_until(lambda: dashboard.get("/status.json").status == 200, what="a status")
        # The balancer reports errors only while somebody follows the events.
        event_of_worker(dashboard, api.cluster.look()["workers"][0]["name"], "ready")
        api.totals()
        yield api, dashboard


def event_of_worker(dashboard, name, kind):
    def find():
        events = dashboard.get(f"/worker/{name}.json").json["events"]
        return next((one for one in events if one.get("event") == kind), None)

    return wait_until(find, what=f"the event {kind}")


def test_the_event_of_a_view_that_raises_says_where_the_cause_is():
    with watched("--app", "tests.system.monitoring.dashboard.failing_views:app") as (api, page):
        assert api.get("/orders").status == 500
        text = event_of_worker(page, "app-1", "app_error")["text"]
        assert "GET /orders" in text
        assert "in the output of app-1 in the cluster's log" in text
        assert "app-1" in api.cluster.wait_for_log("LookupError: the table is missing")


def test_a_bad_request_counts_under_its_own_status_and_as_nobodys_error():
    with watched("tests.system.monitoring.dashboard.refusing_handlers:refuse") as (api, page):
        assert [api.post("/refuse", status).status for status in (404, 404, 400)] == [404, 404, 400]
        assert api.post("/refuse", "no status").status == 500
        wait_until(lambda: page.get("/status.json").json["totals"].get("answered") == 4)
        status = page.get("/status.json").json
        assert status["totals"]["by_status"] == {"400": 1, "404": 2, "500": 1}
        [worker] = status["workers"]
        [pool] = [one for one in status["pools"] if one["name"] == worker["pool"]]
        assert (pool["errors"], worker["errors"]) == (1, 1)
        assert event_of_worker(page, worker["name"], "malformed")["status"] == 404
        metrics = page.get("/metrics").text.splitlines()
        assert 'failover_requests_total{reason="none",status="404"} 2.0' in metrics
        assert 'failover_requests_total{reason="malformed",status="400"} 1.0' in metrics
