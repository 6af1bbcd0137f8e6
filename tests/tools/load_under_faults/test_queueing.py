"""The formula for the limit agrees with a simulated queue."""

from heapq import heapreplace

import pytest

from tests.tools.load_under_faults.queueing import (
    OVERHEAD_MAX_S,
    Outage,
    outages_of_crash,
    outages_of_two_hangs,
    queueing_limit_s,
)
from tests.tools.load_under_faults.traffic import Traffic


def simulated_latencies_s(traffic, outages):
    """Give each request, in the order of arrival, to the worker that is free first. Workers only
    come back, so each outage must leave at least as many as the one before."""
    free_at, seconds = [], 0.0
    for outage in outages:
        free_at += [seconds] * (outage.workers_left - len(free_at))
        seconds += outage.seconds
    for number in range(round(seconds * traffic.rate_per_s)):
        due_at = number / traffic.rate_per_s
        ended_at = max(due_at, free_at[0]) + traffic.job_s + OVERHEAD_MAX_S
        heapreplace(free_at, ended_at)
        yield ended_at - due_at


@pytest.mark.parametrize(
    "outages",
    [
        *([Outage(seconds, left)] for seconds in (0.5, 1.7) for left in (1, 2, 3)),
        outages_of_crash(0.005),
        outages_of_two_hangs(1.0),
    ],
    ids=str,
)
def test_the_limit_is_the_highest_latency_of_an_ideal_queue(outages):
    highest_s = max(simulated_latencies_s(Traffic(), outages))
    assert queueing_limit_s(Traffic(), outages) == pytest.approx(highest_s, rel=0.05)
