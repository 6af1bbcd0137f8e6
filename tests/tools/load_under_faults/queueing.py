"""Derive the p99 limit of a row whose bad requests take workers away.

The load of these rows is 100 requests a second of 20 ms, which is exactly the work of two of the
four workers. Their bad requests take the other two:

- In the row "poison", a request crashes two workers in quick succession. The balancer cannot
  prevent that, because they end by SIGKILL, so the first death may have had another cause. Both
  workers are away until their replacements are ready.
- In the row "hang", each of the two requests holds a worker until that worker is killed and
  replaced. When the first request is retried, it takes an idle worker beside that of the second.

Two workers would just keep up if a request cost nothing beyond its job. But a worker also waits for
its next request to arrive. So a queue grows for as long as two workers are away, even behind a
balancer that never leaves a worker idle:

    service time = job + overhead
    utilization = rate * service time / workers left
    limit = service time + outage * (utilization - 1)

The limit is the latency of the last request that arrives during the outage. The slowest 1 % of a
row are only 12 requests, which can all arrive at the end of one outage. So the p99 is close to that
latency. The formula counts one outage, which is as long as one bad attempt and one restart. It
assumes that the queue is empty before the next outage. That normally holds, because a retry of a
request that has harmed workers waits behind the others (``router/core/requests/containment.py``).

The overhead and the restart time are fixed allowances. If they were measured in the run, a slower
product would raise its own limit. Run these rows on an idle machine: each further millisecond of
overhead adds 50 ms of latency for each second of the outage.
"""

from tests.tools.load_under_faults.traffic import Traffic

OVERHEAD_MAX_S = 0.002
"""How much longer than its job a request may occupy a worker, while other workers are starting."""
RESTART_MAX_S = 0.5
"""How long it may take from the death of a worker until its replacement is ready."""


def queueing_limit_s(traffic: Traffic, *, workers_left: int, held_s: float) -> float:
    """Return the highest latency behind an ideal balancer that has only ``workers_left`` workers,
    while a bad request holds a worker for ``held_s`` and that worker is restarted."""
    assert traffic.rate_per_s, "only a load with a fixed rate lets a queue grow"
    service_s = traffic.job_s + OVERHEAD_MAX_S
    utilization = traffic.rate_per_s * service_s / workers_left
    outage_s = held_s + RESTART_MAX_S
    return service_s + outage_s * max(0.0, utilization - 1)
