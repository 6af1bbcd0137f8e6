"""The formula for the limit agrees with a simulated queue."""

from heapq import heapreplace

import pytest

from tests.tools.load_under_faults.queueing import OVERHEAD_MAX_S, RESTART_MAX_S, queueing_limit_s
from tests.tools.load_under_faults.traffic import Traffic


def simulated_latencies_s(traffic, workers, seconds):
    """Give each request, in the order of arrival, to the worker that is free first."""
    free_at = [0.0] * workers
    for number in range(round(seconds * traffic.rate_per_s)):
        due_at = number / traffic.rate_per_s
        ended_at = max(due_at, free_at[0]) + traffic.job_s + OVERHEAD_MAX_S
        heapreplace(free_at, ended_at)
        yield ended_at - due_at


@pytest.mark.parametrize("held_s", [0.0, 1.2])
@pytest.mark.parametrize("workers_left", [1, 2, 3])
def test_the_limit_is_the_highest_latency_of_an_ideal_queue(workers_left, held_s):
    traffic = Traffic()
    highest_s = max(simulated_latencies_s(traffic, workers_left, held_s + RESTART_MAX_S))
    limit_s = queueing_limit_s(traffic, workers_left=workers_left, held_s=held_s)
    assert limit_s == pytest.approx(highest_s, rel=0.05)
