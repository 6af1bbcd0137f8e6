"""Find the time limit from which the balancer derives how long a busy remote worker may be silent.

The balancer treats a silent worker as lost after a fraction of the time limit that is computed here
(``allowed_silence_s`` in ``router/links/worker_heartbeat.py``).

Treating a worker as lost throws away its work. So the longer a job may take, the longer the silence
that is tolerated. But if a request could fail over to another worker, the silent worker must be
given up early enough for the request to meet its deadline there.
"""

from collections.abc import Container, Mapping

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.task_retries import has_used_retries

Silent = Mapping[WorkerId, float]
"""The other worker processes that do not count as targets for a failover, because they are silent
themselves or have only just returned from a network outage. Each maps to an instant: the process is
ruled out only for requests whose deadline is later than that instant."""


def silence_scale_s(process: Worker, requests: Requests, silent: Silent) -> float:
    """Return the longest time limit of the process's attempts, or 0 if it is idle."""
    return max([_limit_s(one, requests, silent) for one in process.at_work()], default=0.0)


def _limit_s(worker: Worker, requests: Requests, silent: Silent) -> float:
    """Return the time limit of the attempt that this worker or lane runs, or 0 if it runs none.

    Normally that is the attempt's ``try_timeout``. If a request of the attempt can fail over, and
    had less time than that left when the attempt began, the shorter time is returned.
    """
    # With a default limit, nobody has said that jobs are long enough to be worth a longer wait.
    if worker.assignment is None or worker.assignment.limits.has_default_limit:
        return 0.0
    limits = worker.assignment.limits
    running = requests.tried_by(worker.id, worker.assignment)
    movable = [one for one in running if _can_fail_over(one, worker, silent)]
    left_s = [one.deadline - limits.started_at for one in movable]
    try_timeout_s = limits.own_try_timeout_s or limits.configured.try_timeout_s
    return min(try_timeout_s, limits.task_timeout_s, *left_s)


def _can_fail_over(request: Request, worker: Worker, silent: Silent) -> bool:
    """Return True if another worker could take the request after the loss of this silent one."""
    arrival, placement = request.arrival, request.placement
    if arrival.once or arrival.exclusive:
        return False
    avoided = {worker.slot, *placement.excluded}
    pools = (pool for pool in placement.pools_left() if not has_used_retries(request, pool))
    others = (one for pool in pools for one in pool.workers.values())
    away = {one for one, after in silent.items() if request.deadline > after}
    return any(one.slot not in avoided and _may_serve(one, away) for one in others)


def _may_serve(worker: Worker, silent: Container[WorkerId]) -> bool:
    return worker.is_ours or (worker.state is not State.DOWN and worker.process.id not in silent)
