"""When a cluster is ready, also with a pool that starts its workers on demand."""

import pytest

from balancer.protocol.control.readiness import why_not_ready
from tests.support.fakes.fake_cluster import (
    STARTS_ON_DEMAND,
    STOPS,
    status_with_range,
    worker,
)


@pytest.mark.parametrize(
    ("workers", "spare", "is_ready"),
    [
        ([], 4, True),
        ([STARTS_ON_DEMAND], 0, True),
        ([STOPS], 1, True),
        ([worker("a-1", "drained")], 1, True),
        ([worker("a-1", "drained")], 0, False),
        ([worker("a-1", "down")], 3, False),
        ([worker("a-1", "failed")], 3, False),
        ([worker("a-1", "starting")], 3, False),
        ([worker("b-1", "down")], 3, True),
    ],
)
def test_a_pool_that_starts_workers_on_demand_is_ready(workers, spare, is_ready):
    trouble = why_not_ready(status_with_range(*workers, spare=spare))
    assert trouble == ("" if is_ready else "no worker is in rotation")


def test_a_start_on_demand_is_not_enough_without_a_balancer():
    found = status_with_range(STARTS_ON_DEMAND, spare=0) | {"pools": [], "totals": {}}
    assert why_not_ready(found) == "the balancer does not answer"


@pytest.mark.parametrize(
    ("cluster", "trouble"),
    [
        ({}, ""),
        ({"draining": True}, "the cluster is stopping"),
        ({"starting_pools": ["b"]}, "no worker has been ready yet in these pools: b"),
    ],
)
def test_one_worker_in_rotation_is_enough_between_the_start_and_the_stop(cluster, trouble):
    found = status_with_range(worker("a-1", "busy"), worker("a-2", "down"), spare=0)
    assert why_not_ready(found | {"cluster": found["cluster"] | cluster}) == trouble
