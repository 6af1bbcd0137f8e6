"""A request whose first worker is slow is answered by a second one."""

import pytest

from balancer.protocol.default_limits import Limits
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, full_status, totals, wait_until_all
from tests.support.waiting import Gate, wait_until

TRIES_PER_HEDGE = Limits().tries_per_hedge


@pytest.mark.short_limit
def test_a_slow_request_is_answered_by_a_second_worker(record, tmp_path):
    options = ("-w", "2", "--hedge-after", "250ms", *LONG_TIMEOUTS)
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:

        def has_earned_a_hedge():
            # On a slow machine the quick requests are hedged, too.
            counted = totals(cluster)
            return counted["tries"] - counted["hedged"] >= (counted["hedged"] + 1) * TRIES_PER_HEDGE

        wait_until(has_earned_a_hedge, step=lambda: client.ask_at_once(TRIES_PER_HEDGE, {}))
        wait_until_all(cluster, "idle")
        hedged = totals(cluster)["hedged"]
        Gate(tmp_path / "2").open()
        reply = client.ask({"until": f"{tmp_path}/{{attempt}}", "record": record.path})
        Gate(tmp_path / "1").open()
        wait_until_all(cluster, "idle")
        status = full_status(cluster)
    assert reply.status == 200
    pids = {run["attempt"]: run["pid"] for run in record.runs()}
    assert pids[1] != pids[2] == reply.body["pid"]
    [pool] = [pool for pool in status["pools"] if pool["name"]]
    assert status["totals"]["hedged"] == pool["tries"]["hedged"] == hedged + 1
