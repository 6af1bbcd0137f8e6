"""The rules for workers with lanes, checked after every event.

Whose turn it is, batches, ejection, overload and the retry budget are checked only in worlds
without lanes: those checks predict the core from one attempt for each process.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from balancer.core import events as ev
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import AttemptFailure, Reason, RequestId, WorkerId
from balancer.core.pools.worker_states import State
from tests.faults.simulation.checks.checkers import Checkers, Rest
from tests.faults.simulation.records.lane_books import Case, LaneBooks, Worker
from tests.faults.simulation.records.records import NEVER, PROBATION_FROM, TINY_S, Violation
from tests.faults.simulation.records.sessions import own_order
from tests.faults.simulation.worlds.scenario import Fault, Scenario, number_of
from tests.faults.simulation.worlds.streaming import StreamChecks
from tests.faults.simulation.worlds.tasks import process_of, replies_in


class LaneCheckers(StreamChecks):
    """Show them every step: the event, or None for the passing of time, and the actions."""

    def __init__(self, scenario: Scenario, executions: Counter[RequestId]) -> None:
        super().__init__(scenario, executions)
        self.books = LaneBooks(scenario)

    def observe(
        self, now: float, event: ev.Event | None, actions: Sequence[ev.Action], **core
    ) -> None:
        """Violation if a promise is broken by this step."""
        super().observe(now, event, actions, **core)
        books = self.books
        books.note_event(now, event)
        books.note_needs(now)
        for action in actions:
            if (check := _CHECKS.get(type(action))) is not None:
                check(books, now, action)
            books.note_action(now, action)
            books.note_needs(now)
            self._count(now, action)
        if event is None:
            books.note_time(now)
            _check_dates(books, now)
        _check_settled(books, now)
        _check_waiting(books, now)

    def check_at_rest(self, rest: Rest) -> None:
        """Nothing may be left, no ``once`` request has run twice, and the probes were answered."""
        super().check_at_rest(rest)
        # A stream whose client does not read on may hold the only worker for longer than a probe.
        # So may late requests in all lanes, and a reload may have set a short grace for their kill.
        has_grace = not rest.is_full and self.books.limits.revive_grace_s is not None
        may_be_refused = self.books.has_streams or has_grace
        Checkers.check_at_rest(self, replace(rest, probes={}) if may_be_refused else rest)


# --- attempts begin ----------------------------------------------------------------------------


def _check_forward(books: LaneBooks, now: float, action: ev.Forward | ev.Hedge) -> None:
    forward = action.forward if isinstance(action, ev.Hedge) else action
    case, worker = books.cases[forward.request], books.workers.get(process_of(forward.worker))
    _check_room(books, worker, forward)
    if case.current and not isinstance(action, ev.Hedge):
        raise Violation("P4 failover", f"{action}, and {case.current} still have it")
    if worker.id in map(process_of, case.current | case.overdue):
        raise Violation("P4 untried", f"{action}, and this process still runs it")
    if case.strikes_min >= books.limits.strikes and books.has_first_limits and not case.current:
        raise Violation("P7 poison", f"{action} after {case.strikes_min} strikes")
    if case.arrived.exclusive:
        runs = [run for one in books.workers.values() for run in one.runs.values()]
        if any(forward.request in run.requests for run in runs):
            raise Violation("exclusive", f"{action}, and it still runs")
    _check_alone(books, now, case, worker)
    if books.event is case.arrived:
        _check_choice(books, now, case, worker)


def _check_room(books: LaneBooks, worker: Worker | None, action: ev.Forward) -> None:
    if worker is None or action.worker in worker.runs or len(worker.runs) >= worker.lanes:
        raise Violation("P3 one at a time", f"{action} goes to {worker}")
    if action.worker.lane not in (range(1, worker.lanes + 1) if worker.lanes > 1 else (0,)):
        raise Violation("P3 one at a time", f"{action}, and it has {worker.lanes} lanes")
    if worker.is_retired or worker.is_closing or worker.is_blocked or worker.is_asked:
        raise Violation("withdrawn", f"{action} goes to {worker}")
    if worker.is_stuck and not worker.is_replaced and not books.may_lack_place(worker):
        raise Violation("ignored cancel", f"{action}, and nothing replaces {worker}")


def _check_alone(books: LaneBooks, now: float, case: Case, worker: Worker) -> None:
    """A suspect begins in an empty process, and nothing joins it until others need that. Late
    requests do not count, unless it is known to do harm. Nor do other suspects that begin with it,
    if nothing is known against any of them."""
    for run in worker.runs.values():
        group = [case, *books.cases_of(run)]
        is_known = any(one.strikes_min or one.has_blocked for one in group)
        if run.began_at == now and not is_known and all(one.may_be_suspect for one in group):
            continue
        is_late = run.is_late or run.expires_at <= now
        if case.is_suspect and (case.strikes_min or case.has_blocked or not is_late):
            raise Violation("suspects", f"{case} joins {run}")
        for other in books.cases_of(run) if run.is_isolated else ():
            if other.is_suspect and run.worker in other.current:
                raise Violation("suspects", f"{case} joins {other} in {worker.id}")


def _check_choice(books: LaneBooks, now: float, case: Case, chosen: Worker) -> None:
    """A new request goes to the process of its key, or else to one with the fewest requests. Above
    the lower bound of a range, it goes to the lowest number."""
    pool = books.in_rotation(chosen.pool)
    if _may_be_reserved(books) or books.may_wait_for_batch:
        return
    free = [worker for worker in pool if worker.has_room(now)]
    if case.arrived.key is not None:
        home = own_order(case.arrived.key, books.slots_of(chosen.pool))[0]
        if chosen.id.slot != home and home in [worker.id.slot for worker in free]:
            raise Violation("sticky", f"{case} goes to {chosen.id}, and {home} has room")
    elif all(worker.errors < PROBATION_FROM for worker in (*pool, chosen)):
        for worker in free:
            if _rank(books, worker, pool) < _rank(books, chosen, pool):
                raise Violation("spreading", f"{case} goes to {chosen}, and not to {worker}")


def _rank(books: LaneBooks, worker: Worker, pool: list[Worker]) -> tuple[int, int]:
    bounds = books.spares.ranges.get(worker.pool)
    if bounds is None or all(one.lanes == 1 for one in pool):
        return 0, len(worker.runs)
    place = sorted(books.slots_of(worker.pool), key=number_of).index(worker.id.slot)
    return max(0, place + 1 - bounds.least), len(worker.runs)


# --- attempts and requests end -----------------------------------------------------------------


def _check_try_failed(books: LaneBooks, now: float, action: ev.AttemptFailed) -> None:
    case, event = books.cases[action.request], books.event
    if action.worker not in case.current:
        raise Violation("P4 failover", f"{action} ends no current attempt")
    if not action.worker.lane:
        return
    worker = books.process(action.worker)
    if worker.id in books.lost:
        is_undelivered = action.worker.lane in getattr(event, "undelivered_lanes", ())
        is_true = action.why is (
            AttemptFailure.UNDELIVERED if is_undelivered else AttemptFailure.DIED
        )
    elif action.why is AttemptFailure.TIMEOUT and isinstance(event, ev.WorkerBlocked):
        is_neighbour = worker.blocker is not None and worker.blocker.worker != action.worker
        may_run_twice = not (case.arrived.once or case.arrived.exclusive or case.is_next_chunk)
        is_true = is_neighbour and may_run_twice
    elif action.why is AttemptFailure.TIMEOUT:
        run = worker.runs[action.worker]
        is_true = now >= min(run.expires_at, run.task_ends_at, books.drain_ends_at)
    else:
        is_true = books.replied is not None and books.replied.worker == action.worker
    if not is_true:
        raise Violation("P5 list of tries", f"{action} because of {event}")


def _check_answer(books: LaneBooks, now: float, action: ev.Answer) -> None:
    run = books.replied
    if action.reply.value == b"\xc0" and action.reply.status == 200:
        return  # a handler without a result has done the work
    if run is None or run.worker != action.worker or action.request not in run.requests:
        raise Violation("P2 its own answer", f"{action} because of {books.event}")
    if action.reply is not replies_in(books.event)[run.requests.index(action.request)]:
        raise Violation("P2 its own answer", f"{action} is not what {books.event} brought")
    if run.cancelled_at < NEVER:
        raise Violation("cancel", f"{action} may be unfinished work")


def _check_refuse(books: LaneBooks, now: float, action: ev.Refuse) -> None:
    case = books.cases.get(action.request)
    if case is None:  # it could not be read
        return
    if action.reason is Reason.POISONED and case.strikes_max < books.limits.strikes:
        raise Violation("P7 poison", f"{action} for what others may have done: {case}")
    if action.reason is Reason.RETRY_BUDGET and case.was_shared:
        raise Violation("retry budget", f"{action} for what others may have done: {case}")
    is_given_up = action.reason in (Reason.EXHAUSTED, Reason.NO_WORKERS)
    if is_given_up and case.is_usual and not case.is_next_chunk:
        for pool in books.pools_for(case):
            if any(one.has_room(now) for one in _untried(books, case, pool)):
                raise Violation("P5 503 last", f"{action}, and {pool} could take {case}")
            untried = [slot for slot in books.slots_of(pool) if slot not in case.avoided]
            if untried and books.event is not None:  # only a timer ends the wait for a new process
                raise Violation("P5 503 last", f"{action}, and {untried} may come back")


# --- cancellations and kills -------------------------------------------------------------------


def _check_cancel(books: LaneBooks, now: float, action: ev.Cancel) -> None:
    """Only what no client waits for is cancelled, or what exceeds the limit of its task."""
    run = books.run(action.worker)
    if run is None or not action.worker.lane or run.cancelled_at < NEVER:
        raise Violation("cancel", f"{action} of {run}")
    if now < run.ends_at - TINY_S and books.event is None and not run.is_streaming:
        raise Violation("cancel", f"{action} before {run.ends_at}")
    for case in books.cases_of(run) if now < run.task_ends_at else ():
        if run.worker in case.current or (run.worker in case.overdue and case.is_usual):
            raise Violation("cancel", f"{action}, and {case} waits for it")
    worker = books.process(action.worker)
    is_third = worker.bad_attempts + 1 == books.limits.ejection_tries
    is_third &= books.counts_as_hang(action) and not worker.is_retired
    if is_third != (worker.report is not None):
        raise Violation("P12 hung process", f"{action} is the third in a row: {is_third}; {worker}")


def _check_kill(books: LaneBooks, now: float, action: ev.Kill) -> None:
    """A process with lanes is killed only if it ignores a cancellation and has no other work,
    or if its loop stays blocked without an attempt. Streams get as long as a request."""
    worker = books.workers.get(action.worker)
    if worker is None or not worker.can_be_killed:
        raise Violation("P9 hang", f"{action} of {worker}")
    if worker.lanes <= 1 or worker.is_asked:  # for the latter, see ``range_checks``
        return
    if worker.is_blocked and all(run.is_paused for run in worker.runs.values()):
        if now < worker.blocked_until - TINY_S:
            raise Violation("blocked", f"{action} before {worker.blocked_until}")
        return
    ignored = worker.ignored_runs(now + TINY_S)
    if not ignored:
        raise Violation("P9 hang", f"{action}, and it has ignored no cancellation: {worker}")
    streams_end_at = min(run.streams_end_at for run in ignored)
    for run in worker.runs.values():
        if run.cancelled_at == NEVER and not (run.is_streaming and now >= streams_end_at - TINY_S):
            raise Violation("neighbours", f"{action} costs {run} its work")


def _check_replace(books: LaneBooks, now: float, action: ev.Replace) -> None:
    worker = books.workers.get(action.worker)
    if worker is None:
        raise Violation("replace", f"{action} names no process")
    runs = worker.runs.values()
    is_full = len(runs) == worker.lanes
    is_held_up = (worker.is_blocked or is_full) and any(now + TINY_S >= r.ends_at for r in runs)
    is_due = is_held_up or worker.ignored_runs(now + TINY_S)
    if worker.lanes > 1 and (worker.is_replaced or not is_due):
        raise Violation("replace", f"{action} is not called for: {worker}")


def _check_released(books: LaneBooks, now: float, action: ev.Released) -> None:
    worker = books.workers.get(action.worker)
    if worker is None or worker.runs or not worker.is_retired:
        raise Violation("retired", f"{action} of {worker}")


_CHECKS = {
    ev.Forward: _check_forward,
    ev.Hedge: _check_forward,
    ev.AttemptFailed: _check_try_failed,
    ev.Answer: _check_answer,
    ev.Refuse: _check_refuse,
    ev.Cancel: _check_cancel,
    ev.Kill: _check_kill,
    ev.Replace: _check_replace,
    ev.Released: _check_released,
}


# --- what nobody did ---------------------------------------------------------------------------


def _check_dates(books: LaneBooks, now: float) -> None:
    for case in books.cases.values():
        runs = [books.run(id) for id in case.current]
        dates = [min(run.expires_at, run.task_ends_at) for run in runs if run is not None]
        if min([case.deadline, *dates]) <= now - TINY_S:
            raise Violation("P1 deadline", f"the time of {case} is over")
    for worker in books.workers.values():
        is_silent = worker.is_blocked and not worker.runs and worker.blocked_until <= now - TINY_S
        if is_silent and worker.can_be_killed and worker.emptied_at <= now - 1:
            raise Violation("blocked", f"{worker} is not killed")


def _check_settled(books: LaneBooks, now: float) -> None:
    """What the event was about has been dealt with."""
    for case in books.cases.values():
        for id in case.current:
            if books.run(id) is None or books.is_cancelled(id):
                raise Violation("P1 one answer", f"{case} waits for {id}, which has let it go")
    for worker in books.workers.values():
        if worker.is_retired and not worker.runs:
            raise Violation("retired", f"{worker} is free and not released")


def _check_waiting(books: LaneBooks, now: float) -> None:
    """No request waits beside a worker with room, and no suspect beside an empty process."""
    waiting = [case for case in books.cases.values() if not case.current]
    for case in waiting:
        if case.overdue:
            continue
        if _has_worker(books, now, case):
            raise Violation("P4 failover", f"{case} waits, and a worker has room")
        is_needed = case.is_suspect and any(
            books.may_be_needed(pool, now) for pool in books.pools_for(case)
        )
        if case.is_suspect and not is_needed and _has_empty_process(books, case):
            raise Violation("suspects", f"{case} waits, and a process is empty")


def _untried(books: LaneBooks, case: Case, pool: str) -> list[Worker]:
    return [worker for worker in books.in_rotation(pool) if worker.id.slot not in case.avoided]


def _pools_to_wait_for(books: LaneBooks, case: Case) -> list[str]:
    """The pools for which it may wait. Without any, the books cannot tell why it waits."""
    waits_for_key = case.arrived.key is not None and not case.attempts
    if not case.is_usual or case.is_next_chunk or waits_for_key or books.may_wait_for_batch:
        return []
    return [pool for pool in books.pools_for(case) if _may_be_waited_for(books, pool)]


def _may_be_waited_for(books: LaneBooks, pool: str) -> bool:
    is_asked = any(one.is_asked and one.pool == pool for one in books.workers.values())
    return is_asked or bool(books.in_rotation(pool) or books.spares.slots_of(pool))


def _may_be_reserved(books: LaneBooks) -> bool:
    return any(case.may_be_suspect for case in books.cases.values())


def _has_worker(books: LaneBooks, now: float, case: Case) -> bool:
    """Whether each pool that it may wait for has room. A process may be kept for suspects, unless
    it is the last, or the request has waited for long."""
    pools = [] if case.may_be_suspect else _pools_to_wait_for(books, case)
    counts = [[one.has_room(now) for one in _untried(books, case, p)].count(True) for p in pools]
    fewest = min(counts, default=0)
    is_last = all(len(books.in_rotation(p)) == 1 < books.count_own_slots(p) for p in pools)
    is_needed = is_last or now >= case.waits_until + TINY_S
    return fewest > 1 or (fewest == 1 and (is_needed or not _may_be_reserved(books)))


def _has_empty_process(books: LaneBooks, case: Case) -> bool:
    """Whether each pool that it may wait for has one, and no other suspect has its turn."""
    others = [one for one in books.cases.values() if one.may_be_suspect and one is not case]
    if any(other.current or other.avoided for other in others):
        return False
    pools = _pools_to_wait_for(books, case)
    return bool(pools) and all(_is_one_empty(_untried(books, case, pool), case) for pool in pools)


def _is_one_empty(workers: list[Worker], case: Case) -> bool:
    """A process with only late requests will do, if there is no other."""
    if len(workers) != 1 or case.may_be_proven:
        return any(not worker.runs for worker in workers)
    runs = workers[0].runs.values()
    may_be_out = any(run.is_streaming or run.cancelled_at < NEVER for run in runs)
    return all(run.is_late for run in runs) and len(runs) < workers[0].lanes and not may_be_out


def check_core_at_rest(books: LaneBooks, core: Dispatcher, scenario: Scenario) -> None:
    """No lane outlives its process or stays cancelled. Unless the faults last, all workers are idle
    and empty."""
    left: list[WorkerId] = [
        id for id in books.used_lanes if core.pools.find(id) and books.process(id) is None
    ]
    if left:
        raise Violation("P8 bounded", f"{sorted(left)} have outlived their processes")
    for worker in books.workers.values():
        if worker.can_be_killed and any(map(books.is_cancelled, worker.runs)):
            raise Violation("ignored cancel", f"{worker} is never killed")
    is_calm = not scenario.is_lasting and Fault.DRAIN not in scenario.faults
    for worker in core.pools.workers() if is_calm else ():
        # A core with a planted bug has its own copy of the states.
        if worker.state != State.IDLE or worker.at_work():
            raise Violation("P9 self-healing", f"{worker} at the end")
