"""After a call with its own ``try_timeout`` has hung, the log names the limit that helps."""

import asyncio
import time

import pytest

from balancer import Cluster
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

pytestmark = pytest.mark.short_limit
OWN_LIMIT = "set the call's try_timeout above your longest job"


def nap(seconds):
    time.sleep(seconds)
    return seconds


async def async_nap(seconds):
    return await asyncio.sleep(seconds, seconds)


@pytest.mark.parametrize(
    ("handler", "of_pool", "of_call", "advice"),
    [
        (nap, {}, {"try_timeout": 0.2}, OWN_LIMIT),
        (nap, {}, {"try_timeout": 0.5}, OWN_LIMIT),
        (async_nap, {"concurrency": 2}, {"try_timeout": 0.2}, OWN_LIMIT),
        (nap, {}, {"try_timeout": 600, "timeout": 1}, "give the call a longer timeout"),
        (nap, {}, {}, "set Cluster(try_timeout=...) above your longest job"),
    ],
)
def test_the_log_and_the_error_give_the_same_advice(handler, of_pool, of_call, advice, caplog):
    with Cluster(handler, workers=1, try_timeout=0.5, **of_pool) as cluster:
        reply = cluster.send(NEVER_S, **{"timeout": PATIENCE_S, **of_call})
        assert advice in reply.error or (reply.status == 504 and "longer timeout" in reply.error)
        wait_until(lambda: "if requests need this long" in caplog.text)
    assert caplog.text.count("need this long") == caplog.text.count(f"need this long, {advice}")


def test_the_limit_of_a_call_frees_its_worker_however_long_the_limit_of_the_pool_is():
    with Cluster(nap, workers=1, try_timeout=NEVER_S) as cluster:
        assert cluster.send(NEVER_S, try_timeout=1, timeout=PATIENCE_S).status == 503
        assert cluster.call(0, timeout=PATIENCE_S) == 0
        wait_until(lambda: cluster.status()["restarts"].get("hung") == 1)


def test_a_request_that_waits_behind_a_run_whose_caller_has_left_says_so():
    with Cluster(nap, workers=1, try_timeout=NEVER_S, drain_timeout=0.1) as cluster:
        assert cluster.send(NEVER_S, timeout=1).status == 504
        wait_until(lambda: cluster.status()["workers"][0]["state"] == "overdue")
        error = cluster.send(0, timeout=1).error
    assert "behind workers that still run requests which have timed out" in error
