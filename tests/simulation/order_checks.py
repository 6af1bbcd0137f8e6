"""Checks of whose turn it is: which worker is asked first, and which request goes first."""

from collections.abc import Collection, Iterator
from itertools import chain

from balancer.core.events import Batching, RequestId
from balancer.core.pool_settings import Policy
from tests.simulation import sessions
from tests.simulation.batch_rules import fill_until, up_for, waits_in
from tests.simulation.ledger import Ledger, arrivals_of
from tests.simulation.records import AT_ONCE, PROBATION_FROM, TINY_S, Case, State, Violation, Worker
from tests.simulation.sessions import could_take
from tests.simulation.turns import Rank, rank_of


def check_sweep(ledger: Ledger, now: float, case: Case, chosen: Worker) -> None:
    """Pools in their order, a busy one is waited for; within a pool who became free last."""
    workers = ledger.roster.workers
    # Who was made to wait for company goes to whoever takes it first.
    has_waited = fill_until(ledger.limits, case) > 0 and any(
        worker.pool == chosen.pool and worker.batching is Batching.WHOLE
        for worker in workers.values()
    )
    for pool, slots in ledger.sweep(case):
        if pool in case.excluded_pools:
            continue
        untried = [
            worker
            for slot in slots
            if slot not in case.excluded_slots and (worker := workers.get(slot)) is not None
        ]
        for other in untried:
            is_before = not has_waited and is_preferred(ledger, case, other, chosen)
            if other.state is State.IDLE and (pool != chosen.pool or is_before):
                raise Violation("sweep order", f"{other.id} comes before {chosen.id}")
            if pool != chosen.pool and _is_busy(other, now):
                raise Violation("sweep order", f"{chosen.id} is asked, {other.id} is worth a wait")
        if pool == chosen.pool:
            return
        if ledger.may_grow(case, pool):
            raise Violation("sweep order", f"{chosen.id} is asked, and {pool} can grow")
    raise Violation("sweep order", f"{chosen.id} is in no pool for {case}")


def is_preferred(ledger: Ledger, case: Case, other: Worker, chosen: Worker) -> bool:
    """Only workers of the same pool are compared by this."""
    if other.pool != chosen.pool:
        return False
    if case.arrived.key is not None and not case.attempts:
        slots = ledger.roster.slots[chosen.pool]
        return sessions.is_before(case.arrived.key, slots, other, chosen)
    if (other.host in case.lost_hosts) != (chosen.host in case.lost_hosts):
        # A worker that has replied is served before one whose pause has ended by that reply.
        is_just_back = bool(ledger.roster.replies) and other.id in ledger.roster.readmitted
        return chosen.host in case.lost_hosts and not is_just_back
    if max(other.errors, chosen.errors) >= PROBATION_FROM:
        return False  # see ``spoilt_checks``
    match ledger.policy_of(chosen.pool):
        case Policy.RECENT:
            return other.idle_order > chosen.idle_order
        case Policy.ROUND_ROBIN:
            return abs(other.idle_order) < abs(chosen.idle_order)
        case Policy.FASTEST:
            return other.mean_s < chosen.mean_s - TINY_S


def check_last_resort(ledger: Ledger, now: float, case: Case, chosen: Worker) -> None:
    """An ejected worker is asked only if nobody in rotation is left."""
    for pool, slots in ledger.roster.slots.items():
        for slot in slots:
            other = ledger.roster.workers.get(slot)
            if other is None or slot in case.excluded_slots or pool in case.excluded_pools:
                continue
            if other.state is State.IDLE or _is_busy(other, now):
                raise Violation("ejection", f"{chosen.id} is ejected, and {other.id} is not")


def _is_busy(worker: Worker, now: float) -> bool:
    """Certainly: at the very date of its timeout it may be overdue already."""
    attempt = worker.attempt
    return worker.state is State.BUSY and attempt is not None and attempt.times_out_at > now


def check_turn(
    ledger: Ledger, now: float, case: Case, worker: Worker, earlier: Collection[RequestId]
) -> None:
    """The most urgent first, but now and then a lower priority; of these who comes back from a
    failed try, then the clients in turn."""
    is_lower, rank = False, rank_of(case)
    # With these, a client's next request may be for another pool or worker, or wait for others.
    has_no_turn = case.failed or ledger.has_routes or ledger.has_keys or ledger.limits.batch_wait_s
    for request, other in chain(ledger.queued.items(), _came_with_it(ledger, case)):
        others = rank_of(other)
        if has_no_turn and rank == others:
            continue
        wrong = _wrong_between(ledger, case, other, worker.pool, rank, others)
        if (
            wrong
            and not (is_lower and wrong == _LOWER)
            and request not in earlier
            and worker.id.slot not in other.excluded_slots
            and worker.pool not in other.excluded_pools
            and could_take(ledger, other, worker)
            and other.gives_way_until is None
            and ledger.prospect(other) in AT_ONCE
            and not _may_be_overtaken(ledger, now, other, case, worker, is_alone=not earlier)
        ):
            if wrong != _LOWER:
                raise Violation("turn", f"{case.arrived} {wrong} {other.arrived}")
            is_lower = True
    # A batch has one turn. With several slots a request may change its line.
    if is_lower and not earlier and len(ledger.roster.slots) == 1:
        ledger.turns.take_lower_turn(case, worker.pool)


_LOWER = "has a lower priority than"


def _wrong_between(
    ledger: Ledger, case: Case, other: Case, pool: str, rank: Rank, others: Rank
) -> str:
    """What is wrong if the request goes while the other one could, or an empty text."""
    if rank == others:
        return "overtakes" if ledger.turns.has_had_its_turn(case, other, pool) else ""
    if rank < others:
        return "starves" if ledger.turns.is_starved(other, pool) else ""
    is_lower = others[0] < rank[0] == case.arrived.priority  # or else it must wait behind all
    return _LOWER if is_lower else "overtakes"


def _came_with_it(ledger: Ledger, case: Case) -> Iterator[tuple[RequestId, Case]]:
    """Those that came with the request and before it, and were not placed yet."""
    for arrived in arrivals_of(ledger.event):
        other = ledger.unplaced.get(arrived.request)
        if other is not None and arrived.request < case.arrived.request:
            yield arrived.request, other


def _may_be_overtaken(
    ledger: Ledger, now: float, other: Case, case: Case, worker: Worker, *, is_alone: bool
) -> bool:
    """It waits elsewhere, or here but for company, and the one that goes has no use for that."""
    pool, _ = up_for(ledger, other)
    if pool and pool != worker.pool:
        return True
    if other.killed_at and _is_last_up(ledger, worker) and any(_are_spared(ledger, other, worker)):
        return True
    goes_alone = is_alone and (case.must_go_alone or worker.batching is not Batching.WHOLE)
    return goes_alone and waits_in(ledger, now, other) is not None


def _is_last_up(ledger: Ledger, worker: Worker) -> bool:
    of_pool = [ledger.roster.workers.get(slot) for slot in ledger.roster.slots[worker.pool]]
    return sum(one is not None and one.state in (State.IDLE, State.BUSY) for one in of_pool) <= 1


def _are_spared(ledger: Ledger, killer: Case, worker: Worker) -> Iterator[Case]:
    """Those that wait for the worker, and did so when the request killed its own. Later ones count,
    too, while our launcher starts another worker for the pool."""
    is_starting = ledger.roster.is_starting(worker.pool)
    for other in (*ledger.queued.values(), *ledger.unplaced.values()):
        if (
            not other.killed_at
            and (other.arrived_at < killer.killed_at or is_starting)
            and worker.id.slot not in other.excluded_slots
            and worker.pool not in other.excluded_pools
            and other.gives_way_until is None
            and ledger.prospect(other) in AT_ONCE
            and up_for(ledger, other)[0] == worker.pool
        ):
            yield other


def _may_finish_another(worker: Worker, case: Case) -> bool:
    """The worker is overdue with another request, and keeps its slot."""
    attempt = worker.attempt
    is_other = attempt is not None and case.arrived.request not in attempt.requests
    return worker.is_ours and is_other and attempt is not None and attempt.may_run_over


def check_way(ledger: Ledger, now: float, case: Case, worker: Worker) -> None:
    """A suspect goes only where less than a quarter of the pool is in trouble, or nobody."""
    if case.gives_way_until is None:
        return
    slots, trouble = ledger.roster.slots[worker.pool], 0
    for slot in slots:
        other = ledger.roster.workers.get(slot)
        is_own = case.strikes + len(case.overdue) == 1 and slot in case.excluded_slots
        if other is None or other.state in (State.CONNECTING, State.OVERDUE):
            is_kept = other is not None and _may_finish_another(other, case)
            trouble += not is_own if now < case.patient_until else is_kept
        elif other.state in (State.BUSY, State.LAST_RESORT) and other.attempt is not None:
            beside = ledger.cases.get(other.attempt.requests[0])
            trouble += beside is not None and beside.is_suspect
    if trouble >= max(1, len(slots) // 4):
        raise Violation("suspects", f"{case} goes while {trouble} workers are in trouble")
