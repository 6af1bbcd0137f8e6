"""Derive the latency limit of a row whose bad requests take workers away.

The load of these rows is 100 requests a second of 20 ms, which is exactly the work of two of the
four workers. Two workers would just keep up if a request cost nothing beyond its job. But a worker
also waits for its next request to arrive. So a queue grows for as long as two or more workers are
away, even behind a balancer that never leaves a worker idle:

    service time = job + overhead
    workers needed = rate * service time
    backlog = sum over the outages of: duration * (workers needed - workers left)
    limit = service time + backlog / workers left in the last outage

The limit is the latency of the last request that arrives during the outages. The slowest 1 % of a
row are only 12 requests, which can all arrive then. So the p99 is close to that latency.

The outages follow from the rule for suspects (``router/core/requests/containment.py``): in a pool
of four, a suspect gets a worker only while at most one is being replaced or runs another suspect.

The overhead and the restart time are fixed allowances. If they were measured in the run, a slower
product would raise its own limit. Run these rows on an idle machine: each further millisecond of
overhead adds 50 ms of latency for each second of an outage.
"""

from collections.abc import Sequence
from typing import NamedTuple

from tests.tools.load_under_faults.traffic import Traffic

OVERHEAD_MAX_S = 0.002
"""How much longer than its job a request may occupy a worker, while other workers are starting."""
RESTART_MAX_S = 0.5
"""How long it may take from the death of a worker until its replacement is ready."""


class Outage(NamedTuple):
    """A time in which too few workers are left for the load."""

    seconds: float
    workers_left: int


def outages_of_crash(held_s: float) -> list[Outage]:
    """Return the outages in a pool of four for a request that kills each worker after ``held_s``.

    The workers end by SIGKILL, so the first death makes no suspect, and the second attempt follows
    at once. The third waits for a replacement, and then leaves three workers, which is enough. The
    next such request must not come before that third worker is back.
    """
    return [Outage(held_s + RESTART_MAX_S, 2)]


def outages_of_two_hangs(limit_s: float) -> list[Outage]:
    """Return the outages in a pool of four for two requests that hang, if the second arrives just
    as the first has reached the limit of its first attempt.

    The second request is no suspect yet, so its worker does not count for the rule. The first one
    therefore gets another worker while its last one is being replaced, which leaves only one. From
    then on the rule leaves two, until the first request has had its second and third attempt. Each
    of those takes the limit and a restart.
    """
    both_attempts_s = 2 * (limit_s + RESTART_MAX_S)
    return [Outage(RESTART_MAX_S, 1), Outage(both_attempts_s - RESTART_MAX_S, 2)]


def queueing_limit_s(traffic: Traffic, outages: Sequence[Outage]) -> float:
    """Return the highest latency behind an ideal balancer, in outages that follow one another."""
    assert traffic.rate_per_s, "only a load with a fixed rate lets a queue grow"
    service_s = traffic.job_s + OVERHEAD_MAX_S
    needed = traffic.rate_per_s * service_s
    backlog_s = sum(outage.seconds * (needed - outage.workers_left) for outage in outages)
    return service_s + max(0.0, backlog_s) / outages[-1].workers_left
