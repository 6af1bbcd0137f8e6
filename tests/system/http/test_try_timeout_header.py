"""``X-Try-Timeout`` can lengthen the limit of an attempt, but cannot shorten it."""

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import NEVER_S
from tests.support.web.gateway import gateway

JOBS = "tests.support.handlers.remote_worker_jobs:Jobs"


def test_a_time_below_the_limit_of_the_pool_is_ignored():
    with gateway(JOBS, "-w", "1", *LONG_TIMEOUTS, workers=1) as server:
        pid = server.post("/pid", 0).json
        answer = server.post("/sleep", 0.5, X_Try_Timeout="10ms")
    assert (answer.status, answer.json) == (200, pid)


def test_a_time_above_the_limit_of_the_pool_counts():
    with gateway(JOBS, "-w", "1", *LONG_TIMEOUTS, "--try-timeout", "100ms", workers=1) as server:
        assert server.post("/sleep", 0.5, X_Try_Timeout=f"{NEVER_S}s").status == 200
        assert server.post("/sleep", NEVER_S, X_Try_Timeout="200ms").status == 503
