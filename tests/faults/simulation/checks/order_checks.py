"""Checks of whose turn it is: which worker is asked first, and which request goes first."""

from collections.abc import Collection, Iterator
from itertools import chain

from balancer.core.events import Batching, RequestId
from balancer.core.pool_settings import Policy
from tests.faults.simulation.records import sessions
from tests.faults.simulation.records.batch_rules import fill_until, up_for, waits_in
from tests.faults.simulation.records.core_model import CoreModel, arrivals_of
from tests.faults.simulation.records.records import (
    AT_ONCE,
    PROBATION_FROM,
    TINY_S,
    OpenRequest,
    State,
    Violation,
    Worker,
)
from tests.faults.simulation.records.sessions import could_take
from tests.faults.simulation.records.turns import Rank, rank_of


def check_sweep(model: CoreModel, now: float, request: OpenRequest, chosen: Worker) -> None:
    """Pools in their order, a busy one is waited for; within a pool who became free last."""
    workers = model.worker_table.workers
    # Who was made to wait for company goes to whoever takes it first.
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
    """Only workers of the same pool are compared by this."""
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
        return chosen.host in request.lost_hosts and not is_just_back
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
    """An ejected worker is asked only if nobody in rotation is left."""
    for pool, slots in model.worker_table.slots.items():
        for slot in slots:
            other = model.worker_table.workers.get(slot)
            if other is None or slot in request.excluded_slots or pool in request.excluded_pools:
                continue
            if other.state is State.IDLE or _is_busy(other, now):
                raise Violation("ejection", f"{chosen.id} is ejected, and {other.id} is not")


def _is_busy(worker: Worker, now: float) -> bool:
    """Certainly: at the very date of its timeout it may be overdue already."""
    attempt = worker.attempt
    return worker.state is State.BUSY and attempt is not None and attempt.times_out_at > now


def check_turn(
    model: CoreModel,
    now: float,
    request: OpenRequest,
    worker: Worker,
    earlier: Collection[RequestId],
) -> None:
    """The most urgent first, but now and then a lower priority; of these who comes back from a
    failed try, then the clients in turn."""
    if request.is_suspect:
        return  # it has its turn outside the queue
    is_lower, rank = False, rank_of(request)
    # With these, a client's next request may be for another pool or worker, or wait for others.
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
            and other.gives_way_until is None
            and model.availability(other) in AT_ONCE
            and not _may_be_overtaken(model, now, other, request, worker, is_alone=not earlier)
        ):
            if wrong != _LOWER:
                raise Violation("turn", f"{request.arrived} {wrong} {other.arrived}")
            is_lower = True
    # A batch has one turn. With several slots a request may change its line.
    if is_lower and not earlier and len(model.worker_table.slots) == 1:
        model.turns.take_lower_turn(request, worker.pool)


_LOWER = "has a lower priority than"


def _wrong_between(
    model: CoreModel, request: OpenRequest, other: OpenRequest, pool: str, rank: Rank, others: Rank
) -> str:
    """What is wrong if the request goes while the other one could, or an empty text."""
    if rank == others:
        return "overtakes" if model.turns.has_had_its_turn(request, other, pool) else ""
    if rank < others:
        return "starves" if model.turns.is_starved(other, pool) else ""
    is_lower = others[0] < rank[0] == request.arrived.priority  # or else it must wait behind all
    return _LOWER if is_lower else "overtakes"


def _came_with_it(
    model: CoreModel, request: OpenRequest
) -> Iterator[tuple[RequestId, OpenRequest]]:
    """Those that came with the request and before it, and were not placed yet."""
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
    """It waits elsewhere, or here but for company, and the one that goes has no use for that."""
    pool, _ = up_for(model, other)
    if pool and pool != worker.pool:
        return True
    goes_alone = is_alone and (request.must_go_alone or worker.batching is not Batching.WHOLE)
    return goes_alone and waits_in(model, now, other) is not None


def check_way(model: CoreModel, request: OpenRequest, worker: Worker) -> None:
    """A suspect that goes at once keeps to the quarter of its pool, and leaves an idle worker if
    others are busy. Of one that has waited, nobody can tell since when it was in the queue."""
    if request.gives_way_until <= model.now:
        return  # it has no time to wait
    slots = model.worker_table.slots[worker.pool]
    workers = [one for one in map(model.worker_table.workers.get, slots) if one is not None]
    running = [
        one
        for one in model.open_requests.values()
        if one.is_suspect and one.current_attempt is not None
    ]
    if len(model.worker_table.slots) == 1 and len(running) >= share_of_suspects(model, worker.pool):
        raise Violation("suspects", f"{request} goes while {running} run")
    states = [one.state for one in workers]
    if states.count(State.IDLE) == 1 and State.BUSY in states:
        raise Violation("suspects", f"{request} takes the last idle worker")


def share_of_suspects(model: CoreModel, pool: str) -> int:
    return max(1, len(model.worker_table.slots[pool]) // 4)
