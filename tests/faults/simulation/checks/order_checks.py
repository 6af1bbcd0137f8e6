"""Checks of whose turn it is: which worker is asked first, and which request goes first."""

from collections.abc import Collection, Iterator
from itertools import chain

from balancer.core.events import Batching, RequestId
from balancer.core.pool_settings import Policy
from tests.faults.simulation.records import sessions
from tests.faults.simulation.records.batch_rules import fill_until, up_for, waits_in
from tests.faults.simulation.records.ledger import Ledger, arrivals_of
from tests.faults.simulation.records.records import (
    AT_ONCE,
    PROBATION_FROM,
    TINY_S,
    Case,
    State,
    Violation,
    Worker,
)
from tests.faults.simulation.records.sessions import could_take
from tests.faults.simulation.records.turns import Rank, rank_of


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
        return False  # see ``failing_worker_checks``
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
    if case.is_suspect:
        return  # it has its turn outside the queue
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
    goes_alone = is_alone and (case.must_go_alone or worker.batching is not Batching.WHOLE)
    return goes_alone and waits_in(ledger, now, other) is not None


def check_way(ledger: Ledger, case: Case, worker: Worker) -> None:
    """A suspect that goes at once keeps to the quarter of its pool, and leaves an idle worker if
    others are busy. Of one that has waited, nobody can tell since when it was in the queue."""
    if case.gives_way_until <= ledger.now:
        return  # it has no time to wait
    slots = ledger.roster.slots[worker.pool]
    workers = [one for one in map(ledger.roster.workers.get, slots) if one is not None]
    running = [one for one in ledger.cases.values() if one.is_suspect and one.holder is not None]
    if len(ledger.roster.slots) == 1 and len(running) >= share_of_suspects(ledger, worker.pool):
        raise Violation("suspects", f"{case} goes while {running} run")
    states = [one.state for one in workers]
    if states.count(State.IDLE) == 1 and State.BUSY in states:
        raise Violation("suspects", f"{case} takes the last idle worker")


def share_of_suspects(ledger: Ledger, pool: str) -> int:
    return max(1, len(ledger.roster.slots[pool]) // 4)
