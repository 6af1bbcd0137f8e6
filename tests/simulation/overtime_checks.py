"""Checks of workers that take longer than a try should: Replace, Kill, and the dates of both."""

from balancer.core import events as ev
from tests.simulation.ledger import Ledger
from tests.simulation.records import NEVER, TINY_S, Attempt, State, Violation, Worker


def check_kill(ledger: Ledger, now: float, action: ev.Kill) -> None:
    worker = ledger.roster.find(action.worker)
    if worker is None:
        raise Violation("P9 hang", f"{action} of a worker that is gone or killed already")
    attempt = worker.attempt
    if action.requests != (attempt.requests if attempt is not None else ()):
        raise Violation("P9 hang", f"{action}, but it holds {attempt}")
    if worker.state is State.ASKED:
        return  # see ``range_checks``
    if now < _kill_at(worker) - TINY_S:
        raise Violation("P9 hang", f"{action} before {_kill_at(worker)}")
    if attempt is None or not attempt.may_run_over:
        return
    if ledger.awaited(attempt) and not _may_be_given_up(ledger, now, worker.pool, attempt):
        raise Violation("overtime", f"{action}, and {ledger.awaited(attempt)} wait for it")


def _may_be_given_up(ledger: Ledger, now: float, pool: str, attempt: Attempt) -> bool:
    """The pool has a slow worker beside each slot, and each request has an earlier run."""
    is_full = _beside(ledger, pool, now) >= len(ledger.roster.slots[pool])
    return is_full and _is_second_run(ledger, attempt)


def _second_runs(ledger: Ledger, pool: str) -> list[Attempt]:
    tries = [worker.attempt for worker in ledger.roster.all() if worker.pool == pool]
    return [one for one in tries if one is not None and _is_second_run(ledger, one)]


def _is_second_run(ledger: Ledger, attempt: Attempt) -> bool:
    """Whether each request that waits for it waits for an earlier run, too."""
    waiting = ledger.awaited(attempt)
    return all(len(case.overdue) > 1 and case.overdue[-1] is attempt for case in waiting)


def _kill_at(worker: Worker) -> float:
    """When to lose patience with the worker, if it stays as it is."""
    if not worker.is_ours:
        return NEVER
    if worker.attempt is not None:
        return worker.attempt.kill_at
    return worker.ready_until if worker.state is State.CONNECTING else NEVER


def check_replace(ledger: Ledger, now: float, action: ev.Replace) -> None:
    worker = ledger.roster.find(action.worker)
    attempt = worker.attempt if worker is not None else None
    if worker is None or attempt is None or action.requests != attempt.requests:
        raise Violation("replace", f"{action}, but it is {worker}")
    if attempt.is_kept:
        raise Violation("slow is not dead", f"{action} of a worker that keeps its slot")
    if not attempt.may_run_over or attempt.is_replaced or not _may_be_replaced(worker):
        raise Violation("replace", f"{action} is not called for: {worker}")
    if now < attempt.kill_at - TINY_S:
        raise Violation("replace", f"{action} before {attempt.kill_at}")
    if not ledger.awaited(attempt):
        raise Violation("replace", f"{action}, and no request waits for it")
    if ledger.roster.replaced(worker.pool) >= len(ledger.roster.slots[worker.pool]):
        raise Violation("replace", f"{action}, and the pool has one beside each slot")


def _may_be_replaced(worker: Worker) -> bool:
    return worker.is_ours and worker.state is not State.DRAINING


def check_replaced(ledger: Ledger, now: float) -> None:
    """After all dates up to now: each worker whose slot is wanted back is replaced, if that may be.
    Whoever is not is looked at again later."""
    for worker in ledger.roster.all():
        attempt = worker.attempt
        if attempt is None or attempt.look_at > now or not _is_to_be_looked_at(worker, attempt):
            continue
        roster = ledger.roster
        has_room = _beside(ledger, worker.pool, now) < len(roster.slots[worker.pool]) or any(
            one.is_replaced or one is attempt
            for one in _second_runs(ledger, worker.pool)
            if one.over_since < now  # else it may have become one after the worker was looked at
        )
        # Where a worker was killed at the same time, the other may have been looked at before.
        if ledger.awaited(attempt) and has_room and worker.pool not in roster.killed_in:
            raise Violation("replace", f"{worker} keeps its slot since {attempt.look_at}")
        attempt.look_at = now + attempt.look_every_s


def _beside(ledger: Ledger, pool: str, now: float) -> int:
    """How many finish beside their slot, those included that were retired for another reason."""
    retired = [
        worker.attempt
        for worker in ledger.roster.aside.values()
        if worker.pool == pool and worker.state is State.DRAINING
    ]
    late = [one for one in retired if one is not None and one.may_run_over and one.kill_at <= now]
    return ledger.roster.replaced(pool) + sum(not attempt.is_replaced for attempt in late)


def _is_to_be_looked_at(worker: Worker, attempt: Attempt) -> bool:
    return attempt.may_run_over and not attempt.is_replaced and _may_be_replaced(worker)


def next_date(ledger: Ledger, worker: Worker) -> float:
    """When something is due for it, if it stays as it is."""
    attempt = worker.attempt
    if attempt is None:
        kill_at = _kill_at(worker)
        return kill_at if kill_at < worker.ejected_until else worker.ejected_until
    if not attempt.is_over and attempt.times_out_at <= attempt.look_at:
        return attempt.times_out_at  # the usual case, which needs no search for those who wait
    dates = [] if attempt.is_over else [attempt.times_out_at]
    waiting = ledger.awaited(attempt) if attempt.may_run_over else []
    if waiting and _is_to_be_looked_at(worker, attempt):
        dates.append(attempt.look_at)
    if attempt.is_over:
        dates.append(max(case.deadline for case in waiting) if waiting else _kill_at(worker))
    return min(dates)
