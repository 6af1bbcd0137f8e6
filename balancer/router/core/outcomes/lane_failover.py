"""What the failover must consider when the failed attempt ran in a lane.

Lanes share a process, so a request can fail through the fault of its neighbour.
"""

from dataclasses import replace

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.pools.pool import Worker
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.scheduling.suspects import Suspects


def share_out_blame(
    request: Request, lane: Worker, failure: AttemptFailure, suspects: Suspects
) -> None:
    """Record whether the request of another lane may have caused this failure.

    The death of the process hits all its lanes, and so does a timeout while its event loop is
    blocked. The request is to blame only if it ran alone, or is known to have blocked the loop.
    """
    lanes = lane.process.lanes
    assert lanes is not None
    is_blocked = failure is AttemptFailure.TIMEOUT and lanes.is_blocked
    concerns_all = failure is AttemptFailure.DIED or is_blocked
    is_shared = concerns_all and len(lanes.running) > 1 and lane is not lanes.blocker
    request.runs.was_shared = is_shared
    suspicion = request.suspicion
    is_found = concerns_all and not is_shared and suspicion.endangers_neighbours
    if is_found and not suspicion.strikes:
        suspects.clear_all_but(request)
    if is_blocked and lanes.blocker in (None, lane):
        request.suspicion = replace(suspicion, may_have_blocked=True)
