"""What the failover must consider when the failed attempt ran in a lane.

A worker with ``--concurrency`` runs several requests in one process, each in a *lane*. So a request
can fail through the fault of its neighbour, and its process may still take requests afterwards.
"""

from dataclasses import replace

from balancer.core.pools.pool import Worker
from balancer.core.pools.worker_states import State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.scheduling.suspects import Suspects
from balancer.core.vocabulary import AttemptFailure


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
    if is_blocked and is_shared:
        # Normally at most two workers may run a request at once. This run may be stuck only because
        # another request blocks the loop, so allow one more. Otherwise two blocked loops would keep
        # a harmless request from a third worker.
        request.runs.limit += 1
    suspicion = request.suspicion
    is_found = concerns_all and not is_shared and suspicion.endangers_neighbours
    if is_found and not suspicion.strikes:
        suspects.clear_all_but(request)
    if is_blocked and lanes.blocker in (None, lane):
        request.suspicion = replace(suspicion, may_have_blocked=True)


def avoid_running_lane(request: Request, lane: Worker, *, is_overdue: bool) -> None:
    """Restrict where the request may go next, because its failed attempt may still be running in
    this lane. ``is_overdue`` means that the attempt has timed out, but may still answer."""
    # A worker without lanes takes no new request while it runs a timed-out attempt, but a process
    # with lanes does. So exclude this process, or it could run the request twice.
    if is_overdue and lane.process.state is not State.DRAINING:
        request.placement.excluded |= {lane.slot}
    # An exclusive request must never run twice at once. A killed worker has certainly stopped, but
    # a cancelled thread goes on, so the request gets no further attempt.
    if lane.state is State.CANCELLED and request.arrival.exclusive:
        request.placement.is_final = True
