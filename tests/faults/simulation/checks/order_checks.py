"""Checks of whose turn it is: which worker is asked first, and which request goes first."""

from collections.abc import Collection, Iterator
from itertools import chain

from balancer.protocol.pool_settings import Policy
from balancer.protocol.vocabulary import Batching, RequestId
from tests.faults.simulation.records import sessions
from tests.faults.simulation.records.batch_rules import fill_until, up_for, waits_in
from tests.faults.simulation.records.core_model import CoreModel, arrivals_of
from tests.faults.simulation.records.records import (
    AT_ONCE,
    PROBATION_FROM,
    TINY_S,
    Availability,
    OpenRequest,
    State,
    Violation,
    Worker,
)
from tests.faults.simulation.records.sessions import could_take
from tests.faults.simulation.records.turns import Rank, rank_of


def check_sweep(model: CoreModel, now: float, request: OpenRequest, chosen: Worker) -> None:
    """Check the choice of the worker. Pools are asked in their order, and a busy pool is waited
    for. Within a pool, ``is_preferred`` decides."""
    workers = model.worker_table.workers
    # A request that has waited for a batch to fill may go to any idle worker of the pool.
    has_waited = fill_until(model.limits, request) > 0 and any(
        worker.pool == chosen.pool and worker.batching is Batching.WHOLE
        for worker in workers.values()
    )
    for pool, slots in model.sweep(request):
        if pool in request.excluded_pools:
            continue
        untried = [
            worker
            for slot in slots
            if slot not in request.excluded_slots and (worker := workers.get(slot)) is not None
        ]
        for other in untried:
            is_before = not has_waited and is_preferred(model, request, other, chosen)
            if other.state is State.IDLE and (pool != chosen.pool or is_before):
                raise Violation("sweep order", f"{other.id} comes before {chosen.id}")
            if pool != chosen.pool and _is_busy(other, now):
                raise Violation("sweep order", f"{chosen.id} is asked, {other.id} is worth a wait")
        if pool == chosen.pool:
            return
        if model.may_grow(request, pool):
            raise Violation("sweep order", f"{chosen.id} is asked, and {pool} can grow")
    raise Violation("sweep order", f"{chosen.id} is in no pool for {request}")


def is_preferred(model: CoreModel, request: OpenRequest, other: Worker, chosen: Worker) -> bool:
    """Whether ``other`` should get the request before ``chosen``. It is False if they are in
    different pools."""
    if other.pool != chosen.pool:
        return False
    if request.arrived.key is not None and not request.attempts:
        slots = model.worker_table.slots[chosen.pool]
        return sessions.is_before(request.arrived.key, slots, other, chosen)
    if (other.host in request.lost_hosts) != (chosen.host in request.lost_hosts):
        # A worker that has replied is served before one whose pause has ended by that reply.
        is_just_back = (
            bool(model.worker_table.replies) and other.id in model.worker_table.readmitted
        )
        # A request that was kept from idle workers goes to the first of them that is served.
        was_held = request in model.waiting[Availability.HELD]
        return chosen.host in request.lost_hosts and not (is_just_back or was_held)
    if max(other.errors, chosen.errors) >= PROBATION_FROM:
        return False  # see ``failing_worker_checks``
    match model.policy_of(chosen.pool):
        case Policy.RECENT:
            return other.idle_order > chosen.idle_order
        case Policy.ROUND_ROBIN:
            return abs(other.idle_order) < abs(chosen.idle_order)
        case Policy.FASTEST:
            return other.mean_s < chosen.mean_s - TINY_S


def check_last_resort(model: CoreModel, now: float, request: OpenRequest, chosen: Worker) -> None:
    """Check that an ejected worker is asked only if no untried worker is in rotation."""
    for pool, slots in model.worker_table.slots.items():
        for slot in slots:
            other = model.worker_table.workers.get(slot)
            if other is None or slot in request.excluded_slots or pool in request.excluded_pools:
                continue
            if other.state is State.IDLE or _is_busy(other, now):
                raise Violation("ejection", f"{chosen.id} is ejected, and {other.id} is not")


def _is_busy(worker: Worker, now: float) -> bool:
    """Whether the worker is certainly busy. At the instant of its timeout it may be overdue
    already."""
    attempt = worker.attempt
    return worker.state is State.BUSY and attempt is not None and attempt.times_out_at > now


def check_turn(
    model: CoreModel,
    now: float,
    request: OpenRequest,
    worker: Worker,
    earlier: Collection[RequestId],
) -> None:
    """Check that no other queued request should have gone to the worker first.

    The most urgent priority goes first, but now and then a lower one. Within a priority, retries go
    first, and then the clients take turns. Suspects count as the lowest priority. ``earlier`` are
    the requests before this one in its batch.
    """
    is_lower, rank = False, rank_of(request)
    # Turns within one rank are not checked for retries. Nor are they with routes, keys or a wait
    # for batches: a client's next request may then be for another pool or worker, or wait for
    # others.
    has_no_turn = request.failed or model.has_routes or model.has_keys or model.limits.batch_wait_s
    for request_id, other in chain(model.queued.items(), _came_with_it(model, request)):
        others = rank_of(other)
        if has_no_turn and rank == others:
            continue
        wrong = _wrong_between(model, request, other, worker.pool, rank, others)
        if (
            wrong
            and not (is_lower and wrong == _LOWER)
            and request_id not in earlier
            and worker.id.slot not in other.excluded_slots
            and worker.pool not in other.excluded_pools
            and could_take(model, other, worker)
            and model.availability(other) in AT_ONCE
            and not _may_be_overtaken(model, now, other, request, worker, is_alone=not earlier)
        ):
            if wrong != _LOWER:
                raise Violation("turn", f"{request.arrived} {wrong} {other.arrived}")
            is_lower = True
    # A batch counts as one turn. With several pools, a request may move to another pool's queue, so
    # the turns cannot be counted.
    if is_lower and not earlier and len(model.worker_table.slots) == 1:
        model.turns.take_lower_turn(request, worker.pool)


_LOWER = "has a lower priority than"


def _wrong_between(
    model: CoreModel, request: OpenRequest, other: OpenRequest, pool: str, rank: Rank, others: Rank
) -> str:
    """Return what is wrong if ``request`` goes although ``other`` could, or "" if nothing is."""
    if rank == others:
        return "overtakes" if model.turns.has_had_its_turn(request, other, pool) else ""
    if rank < others:
        return "starves" if _is_starved(model, other, pool) else ""
    is_lower = others[0] < rank[0]
    return _LOWER if is_lower else "overtakes"


def _is_starved(model: CoreModel, request: OpenRequest, pool: str) -> bool:
    """Whether the request's priority was passed over too often. It loses each turn that falls to
    a crashed slot which its first request avoids. In a simulation, that slot may restart so
    regularly that it gets all those turns. Suspects lose each turn in which no worker is spare."""
    if request.is_suspect:
        return False
    peers = (one for one in model.queued.values() if rank_of(one)[0] == request.arrived.priority)
    return model.turns.is_starved(request, pool) and not any(one.avoids_slots for one in peers)


def _came_with_it(
    model: CoreModel, request: OpenRequest
) -> Iterator[tuple[RequestId, OpenRequest]]:
    """Yield the earlier requests of the same event that have no worker yet."""
    for arrived in arrivals_of(model.event):
        other = model.unplaced.get(arrived.request)
        if other is not None and arrived.request < request.arrived.request:
            yield arrived.request, other


def _may_be_overtaken(
    model: CoreModel,
    now: float,
    other: OpenRequest,
    request: OpenRequest,
    worker: Worker,
    *,
    is_alone: bool,
) -> bool:
    """Whether ``request`` may pass ``other``. It may if ``other`` waits for another pool, or if
    ``other`` waits for a batch to fill and ``request`` goes without such a batch."""
    pool, _ = up_for(model, other)
    if pool and pool != worker.pool:
        return True
    goes_alone = is_alone and (request.must_go_alone or worker.batching is not Batching.WHOLE)
    return goes_alone and waits_in(model, now, other) is not None
