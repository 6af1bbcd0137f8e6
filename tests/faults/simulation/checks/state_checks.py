"""Checks of what nobody did: requests forgotten, dates missed, bounds exceeded."""

from collections import defaultdict

from balancer.core import events as ev
from balancer.core.events import Outcome
from tests.faults.simulation.checks.order_checks import share_of_suspects
from tests.faults.simulation.checks.overflow_checks import check_overflowing
from tests.faults.simulation.checks.overtime_checks import (
    check_replaced,
    next_date,
    note_late_workers,
)
from tests.faults.simulation.records.batch_rules import fill_until, is_due, up_for, waits_in
from tests.faults.simulation.records.ledger import Ledger, arrivals_of
from tests.faults.simulation.records.records import (
    AT_ONCE,
    NEVER,
    TINY_S,
    Case,
    Prospect,
    State,
    Violation,
)
from tests.faults.simulation.records.sessions import may_keep_waiting


def check_placing(ledger: Ledger, now: float, slots_before: int) -> None:
    """Who joins the queue in this step: a newcomer within the bounds, a failed try close to."""
    if ledger.unplaced:
        _check_room(ledger, [*ledger.unplaced.values()], slots_before)
    limits = ledger.limits
    for event in arrivals_of(ledger.event):
        if event.request not in ledger.cases:
            continue
        if ledger.of_client[event.client] > limits.client_limit:
            raise Violation("P8 bounded", f"{event} is above client_limit")
        if event.size_bytes > limits.max_body_bytes:
            raise Violation("P8 bounded", f"{event} is above max_body_bytes")
        if ledger.is_draining:
            raise Violation("drain", f"{event} is accepted")


def _check_room(ledger: Ledger, joining: list[Case], slots_before: int) -> None:
    limits = ledger.limits
    # Those that a worker is overdue with are not refused: they are as few as the workers.
    joining = [case for case in joining if not case.overdue]
    if not joining:
        return
    is_again = any(case.attempts for case in joining)
    extra = slots_before * limits.batch_max if is_again else 0
    extra += max(map(ledger.extra_room, joining))
    waiting = len(ledger.queued) + len(joining)
    size_bytes = ledger.queued_bytes + sum(case.arrived.size_bytes for case in joining)
    if waiting > limits.queue_limit + extra:
        raise Violation("P8 bounded", f"{waiting} wait, the limit is {limits.queue_limit}")
    if size_bytes > limits.queue_limit_bytes + extra * limits.max_body_bytes:
        raise Violation("P8 bounded", f"{size_bytes} bytes wait: {limits.queue_limit_bytes}")


def check_retries(ledger: Ledger, now: float) -> None:
    """Called when somebody's death or timeout was followed by another try, or will be."""
    retries, allowed = ledger.retries, ledger.retries_allowed(now)
    if retries.within_window(retries.again, now) > allowed:
        raise Violation("retry budget", f"{retries} allows {allowed}")


def check_settled(ledger: Ledger, now: float) -> None:
    """What the event was about has been dealt with."""
    event, released = ledger.event, ledger.roster.released
    for request in released.requests if released is not None else ():
        case, reply = ledger.cases.get(request), ledger.roster.replies.get(request)
        if case is not None and released in (case.holder, case.beside):
            raise Violation("P1 one answer", f"{released} has ended and nobody cares")
        if case is not None and reply is not None and reply.outcome is Outcome.ANSWER:
            raise Violation("P1 one answer", f"{event} is the answer and is not sent")
        if case is not None and reply is not None and reply.outcome is Outcome.DONE:
            _check_done(ledger, case)
    if isinstance(event, ev.ClientGone) and ledger.of_client[event.client]:
        raise Violation("client gone", f"{event}, and its requests are kept")
    if ledger.roster.to_release:
        raise Violation("retired", f"{ledger.roster.to_release} are free and not released")
    if ledger.roster.to_eject:
        raise Violation("ejection", f"{ledger.roster.to_eject} are not ejected")
    if not ledger.cases.keys().isdisjoint(ledger.known_names):
        raise Violation("P6 once", f"{event} is taken in a second time")
    if ledger.unreadable is not None:
        raise Violation("P1 one answer", f"{event} gets no answer")


def _check_done(ledger: Ledger, case: Case) -> None:
    """The work is done: the request goes to another handler, or is answered at once."""
    is_elsewhere = case.holder is not None and case.holder.pool not in case.declined_pools
    if not is_elsewhere and ledger.prospect(case) is Prospect.NOBODY:
        raise Violation("done", f"{case} waits for another copy of what is done")


def check_waiting(ledger: Ledger, now: float) -> None:
    """Nobody waits for nothing, nor while somebody untried stands by, but for company."""
    if not ledger.queued:
        return
    company: defaultdict[str, list[Case]] = defaultdict(list)
    for prospect in AT_ONCE:
        for case in ledger.waiting[prospect]:
            if case.gives_way_until is None:
                pool = waits_in(ledger, now, case)
                if pool is None and may_keep_waiting(ledger, case):
                    continue
                if pool is None:
                    raise Violation("P4 failover", f"{case} waits though {prospect}")
                company[pool].append(case)
            elif _has_its_turn(ledger, now, case):
                raise Violation("suspects", f"{case} waits and nothing is wrong")
    if ledger.has_overflow:
        check_overflowing(ledger, now)
    for case in ledger.queued.values():
        if case.is_poison:
            raise Violation("P7 poison", f"{case} waits with its last strike")
    for case in ledger.waiting[Prospect.NOBODY]:
        raise Violation("P5 503 last", f"{case} waits and nobody is left to ask")
    if ledger.event is None:
        for case in ledger.queued.values():
            if case.grace_ends_at is not None or case.patience_ends_at is not None:
                _check_patience(ledger, now, case)
    for pool, cases in company.items():
        if is_due(ledger, cases):
            raise Violation("batch", f"{cases} wait for more in {pool}, and somebody is idle")


def _has_its_turn(ledger: Ledger, now: float, case: Case) -> bool:
    """Whether a suspect must go: its pool has room for one more, and can spare a worker or has been
    spared for long enough."""
    pool, untried = up_for(ledger, case)
    if not any(worker.state is State.IDLE for worker in untried):
        return False
    others = [one for one in ledger.cases.values() if one.is_suspect and one is not case]
    if len(ledger.roster.slots) == 1:  # else one may hold this pool's share and wait for another
        others = [one for one in others if one.holder is not None]
    states = [worker.state for worker in ledger.roster.workers.values() if worker.pool == pool]
    kept = 1 if now < case.leaves_last_idle_until + TINY_S else 0
    can_spare = states.count(State.IDLE) > kept or State.BUSY not in states
    has_waited = now >= case.gives_way_until + TINY_S
    has_share = len(others) < share_of_suspects(ledger, pool)
    return (has_share or not case.overdue) if has_waited else (has_share and can_spare)


def _check_patience(ledger: Ledger, now: float, case: Case) -> None:
    if case.grace_ends_at is not None and now > case.grace_ends_at + TINY_S:
        raise Violation("P5 503 last", f"{case} waits longer than revive_grace_s")
    if case.patience_ends_at is not None and now > case.patience_ends_at + TINY_S:
        raise Violation("queue timeout", f"{case} waits longer than queue_timeout_s")


def check_dates(ledger: Ledger, now: float, next_deadline: float | None) -> None:
    """No date is missed, and the next one is known. All dates up to now have passed if the
    event was the passing of time.
    """
    note_late_workers(ledger, now)
    if ledger.event is None:
        check_replaced(ledger, now)
    soonest = _soonest_date(ledger, now)
    if ledger.event is None and soonest <= now - TINY_S:
        raise Violation("P1 deadline", f"what was due at {soonest} was not done")
    if ledger.event is None and next_deadline is not None and next_deadline <= now:
        raise Violation("P1 deadline", f"{next_deadline} is due and was passed over")
    if soonest != NEVER and (next_deadline is None or next_deadline > soonest + TINY_S):
        raise Violation("P1 deadline", f"the next date is {soonest}, not {next_deadline}")


def _soonest_date(ledger: Ledger, now: float) -> float:
    # Loops and comparisons instead of ``min``: this runs after every step, for every request.
    soonest = ledger.drain_ends_at if ledger.is_draining and ledger.cases else NEVER
    for case in ledger.cases.values():
        if case.deadline < soonest:
            soonest = case.deadline
    for case in ledger.waiting[Prospect.IDLE]:
        if waits_in(ledger, now, case) is not None:
            soonest = min(soonest, fill_until(ledger.limits, case))
    for case in ledger.queued.values():
        if case.sticky_until and case.sticky_until < soonest:
            soonest = case.sticky_until
    for worker in ledger.roster.all():
        if (date := next_date(ledger, worker)) < soonest:
            soonest = date
    return soonest


def check_holders(ledger: Ledger, now: float) -> None:
    """Who waits for a try waits for one that a worker has in hand and whose time is not over."""
    for case in ledger.cases.values():
        if case.holder is None and case.beside is None:
            continue
        for attempt in (case.holder, case.beside):
            if attempt is None:
                continue
            worker = ledger.roster.find(attempt.worker)
            if worker is None or worker.attempt is not attempt:
                raise Violation("P1 one answer", f"{case} waits for a worker that lets it go")
            if attempt.is_over:
                raise Violation("P4 failover", f"{case} waits for a try whose time is over")
