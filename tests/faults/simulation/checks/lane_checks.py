"""Checks for worlds in which a process takes several requests at once, each in a *lane*.

The order of the queue, batches, ejection, overload and the retry budget are checked only in worlds
without lanes, because those checks assume one attempt for each process. ``lane_model.py`` explains
suspects and strikes.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from balancer.protocol.vocabulary import AttemptFailure, Reason, RequestId, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Answer,
    AttemptFailed,
    Cancel,
    Forward,
    Hedge,
    Kill,
    Refuse,
    Released,
    Replace,
)
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.wait_log import WaitCause
from tests.faults.simulation.checks.checkers import Checkers, Rest
from tests.faults.simulation.checks.run_checks import ONE_RUN, WAIT_FOR_NO_RUN
from tests.faults.simulation.records.lane_model import LaneModel, OpenRequest, Run, Worker
from tests.faults.simulation.records.records import NEVER, PROBATION_FROM, TINY_S, Violation
from tests.faults.simulation.records.sessions import own_order
from tests.faults.simulation.worlds.scenario import Fault, Scenario, number_of
from tests.faults.simulation.worlds.streaming import StreamChecks
from tests.faults.simulation.worlds.tasks import process_of, replies_in

_RUN_ENDING = WaitCause.RUN_ENDING.name
"""Only a name, because a core with a planted bug has its own copy of the causes."""


class LaneCheckers(StreamChecks):
    """The model and all checks of a world with lanes. Call ``observe`` after each step."""

    def __init__(self, scenario: Scenario, executions: Counter[RequestId]) -> None:
        super().__init__(scenario, executions)
        self.lane_model = LaneModel(scenario)

    def observe(
        self, now: float, event: ev.Event | None, actions: Sequence[Action], **core
    ) -> None:
        """Check one step, and update the model. Raise Violation if the step breaks a promise."""
        super().observe(now, event, actions, **core)
        model = self.lane_model
        model.note_event(now, event)
        model.note_needs(now)
        for action in actions:
            if (check := _CHECKS.get(type(action))) is not None:
                check(model, now, action)
            model.note_action(now, action)
            model.note_needs(now)
            self._count(now, action)
        if event is None:
            model.note_time(now)
            _check_dates(model, now)
        _check_settled(model, now)
        _check_waiting(model, now)

    def check_at_rest(self, rest: Rest) -> None:
        """Check that nothing is left, no ``once`` request ran twice, and the probes were
        answered."""
        super().check_at_rest(rest)
        # A stream whose client does not read on may hold the only worker for longer than a probe.
        # So may late requests in all lanes, and a reload may have set a short grace for their kill.
        has_grace = not rest.is_full and self.lane_model.limits.revive_grace_s is not None
        may_be_refused = self.lane_model.has_streams or has_grace
        Checkers.check_at_rest(self, replace(rest, probes={}) if may_be_refused else rest)


# --- attempts begin ----------------------------------------------------------------------------


def _check_forward(model: LaneModel, now: float, action: Forward | Hedge) -> None:
    forward = action.forward if isinstance(action, Hedge) else action
    request, worker = (
        model.open_requests[forward.request],
        model.workers.get(process_of(forward.worker)),
    )
    _check_room(model, worker, forward)
    if request.current and not isinstance(action, Hedge):
        raise Violation("P4 failover", f"{action}, and {request.current} still have it")
    if request.awaits_end_of is not None:
        raise Violation(ONE_RUN, f"{action} before the end of {request.awaits_end_of}")
    if worker.id in map(process_of, request.current):
        raise Violation("P4 untried", f"{action}, and this process still runs it")
    if model.containment.avoids(request, worker.id.slot):
        raise Violation("broken slot", f"{action}, and another slot is better")
    if model.containment.holds(request, worker, now):
        raise Violation("suspects", f"{action}, and the pool cannot spare that worker")
    if (
        request.strikes_min >= model.limits.strikes
        and model.has_first_limits
        and not request.current
    ):
        raise Violation("P7 poison", f"{action} after {request.strikes_min} strikes")
    if request.arrived.exclusive:
        runs = [run for one in model.workers.values() for run in one.runs.values()]
        if any(forward.request in run.requests and not run.is_kept for run in runs):
            raise Violation("exclusive", f"{action}, and it still runs")
    _check_alone(model, now, request, worker)
    if model.event is request.arrived:
        _check_choice(model, now, request, worker)


def _check_room(model: LaneModel, worker: Worker | None, action: Forward) -> None:
    if worker is None or action.worker in worker.runs or len(worker.runs) >= worker.lanes:
        raise Violation("P3 one at a time", f"{action} goes to {worker}")
    if action.worker.lane not in (range(1, worker.lanes + 1) if worker.lanes > 1 else (0,)):
        raise Violation("P3 one at a time", f"{action}, and it has {worker.lanes} lanes")
    if worker.is_retired or worker.is_closing or worker.is_blocked or worker.is_asked:
        raise Violation("withdrawn", f"{action} goes to {worker}")
    if worker.is_stuck and not worker.is_replaced and not model.may_lack_place(worker):
        raise Violation("ignored cancel", f"{action}, and nothing replaces {worker}")


def _check_alone(model: LaneModel, now: float, request: OpenRequest, worker: Worker) -> None:
    """Check that a suspect begins in an empty process, and that no request joins it before other
    requests need that process.

    A suspect may share with requests that have timed out, unless it is known to do harm. Suspects
    that begin together may share, too, if nothing is known against any of them.
    """
    for run in worker.runs.values():
        group = [request, *model.requests_of(run)]
        is_known = any(one.strikes_min or one.has_blocked for one in group)
        if run.began_at == now and not is_known and all(one.may_be_suspect for one in group):
            continue
        is_late = run.is_late or run.expires_at <= now
        if request.is_suspect and (request.strikes_min or request.has_blocked or not is_late):
            raise Violation("suspects", f"{request} joins {run}")
        for other in model.requests_of(run) if run.is_isolated else ():
            if other.is_suspect and run.worker in other.current:
                raise Violation("suspects", f"{request} joins {other} in {worker.id}")


def _check_choice(model: LaneModel, now: float, request: OpenRequest, chosen: Worker) -> None:
    """Check that a new request goes to the process of its key, or else to one with the fewest
    requests. Above the lower bound of a range, the slot with the lowest number comes first."""
    pool = model.in_rotation(chosen.pool)
    if _may_be_reserved(model) or model.may_wait_for_batch:
        return
    free = [worker for worker in pool if worker.has_room(now)]
    if request.arrived.key is not None:
        home = own_order(request.arrived.key, model.slots_of(chosen.pool))[0]
        if chosen.id.slot != home and home in [worker.id.slot for worker in free]:
            raise Violation("sticky", f"{request} goes to {chosen.id}, and {home} has room")
    elif all(worker.errors < PROBATION_FROM for worker in (*pool, chosen)):
        for worker in free:
            if _rank(model, worker, pool) < _rank(model, chosen, pool):
                raise Violation("spreading", f"{request} goes to {chosen}, and not to {worker}")


def _rank(model: LaneModel, worker: Worker, pool: list[Worker]) -> tuple[int, int]:
    bounds = model.spares.ranges.get(worker.pool)
    if bounds is None or all(one.lanes == 1 for one in pool):
        return 0, len(worker.runs)
    place = sorted(model.slots_of(worker.pool), key=number_of).index(worker.id.slot)
    return max(0, place + 1 - bounds.least), len(worker.runs)


# --- attempts and requests end -----------------------------------------------------------------


def _check_attempt_failed(model: LaneModel, now: float, action: AttemptFailed) -> None:
    request, event = model.open_requests[action.request], model.event
    if action.worker not in request.current:
        raise Violation("P4 failover", f"{action} ends no current attempt")
    worker = model.process(action.worker)
    is_ended = model.is_dying(worker.id) or model.is_cancelled(action.worker)
    if action.is_ending != is_ended:
        raise Violation(ONE_RUN, f"{action} of {worker}")
    if not action.worker.lane:
        return
    if worker.id in model.lost:
        is_undelivered = action.worker.lane in getattr(event, "undelivered_lanes", ())
        has_begun = request.is_next_chunk or not is_undelivered
        is_true = action.why is (AttemptFailure.DIED if has_begun else AttemptFailure.UNDELIVERED)
    elif action.why is AttemptFailure.TIMEOUT:
        run = worker.runs[action.worker]
        is_true = now >= min(run.expires_at, run.task_ends_at, model.drain_ends_at)
    else:
        is_true = model.replied is not None and model.replied.worker == action.worker
    if not is_true:
        raise Violation("P5 list of attempts", f"{action} because of {event}")


def _check_answer(model: LaneModel, now: float, action: Answer) -> None:
    run = model.replied
    if action.reply.value == b"\xc0" and action.reply.status == 200:
        return  # a handler without a result has done the work
    if run is None or run.worker != action.worker or action.request not in run.requests:
        raise Violation("P2 its own answer", f"{action} because of {model.event}")
    if action.reply is not replies_in(model.event)[run.requests.index(action.request)]:
        raise Violation("P2 its own answer", f"{action} is not what {model.event} brought")
    if run.cancelled_at < NEVER:
        raise Violation("cancel", f"{action} may be unfinished work")


def _check_refuse(model: LaneModel, now: float, action: Refuse) -> None:
    request = model.open_requests.get(action.request)
    if request is None:  # the request could not be decoded
        return
    if request.awaits_end_of is not None and action.reason not in WAIT_FOR_NO_RUN:
        raise Violation(ONE_RUN, f"{action} before the end of {request.awaits_end_of}")
    if action.reason is Reason.POISONED and request.strikes_max < request.strikes_allowed:
        raise Violation("P7 poison", f"{action} for what others may have done: {request}")
    if action.reason is Reason.RETRY_BUDGET and request.was_shared:
        raise Violation("retry budget", f"{action} for what others may have done: {request}")
    is_given_up = action.reason in (Reason.EXHAUSTED, Reason.NO_WORKERS)
    if is_given_up and request.is_usual and not (request.is_next_chunk or request.may_be_exhausted):
        for pool in model.pools_for(request):
            if any(one.has_room(now) for one in _untried(model, request, pool)):
                raise Violation("P5 503 last", f"{action}, and {pool} could take {request}")
            untried = [slot for slot in model.slots_of(pool) if slot not in request.avoided]
            if untried and model.event is not None:  # only a timer ends the wait for a new process
                raise Violation("P5 503 last", f"{action}, and {untried} may come back")


# --- cancellations and kills -------------------------------------------------------------------


def _check_cancel(model: LaneModel, now: float, action: Cancel) -> None:
    """Check that an attempt is cancelled only at its limit, or if its client asks for that. The
    process must be reported as hung exactly when it reaches the limit of bad attempts."""
    run = model.run(action.worker)
    if run is None or not action.worker.lane or run.cancelled_at < NEVER:
        raise Violation("cancel", f"{action} of {run}")
    _check_is_due(model, now, run, action)
    worker = model.process(action.worker)
    is_third = worker.bad_attempts + 1 == model.limits.ejection_tries
    is_third &= model.counts_as_hang(action) and not worker.is_retired
    if is_third != (worker.report is not None):
        raise Violation("P12 hung process", f"{action} is the third in a row: {is_third}; {worker}")


def _check_is_due(model: LaneModel, now: float, run: Run, action: Cancel | Kill) -> None:
    event = model.event
    is_asked_for = isinstance(event, ev.RequestCancelled) and run.requests == (event.request,)
    if now < run.ends_at - TINY_S and not is_asked_for:
        raise Violation("P9 hang", f"{action} before {run.ends_at}")


def _check_kill(model: LaneModel, now: float, action: Kill) -> None:
    """Check that a process with lanes is killed only for one of two reasons. Either it ignores a
    cancellation and has no other work, or its loop stays blocked while it has no attempt. Its
    streams first get as much time as a request has."""
    worker = model.workers.get(action.worker)
    if worker is None or not worker.can_be_killed:
        raise Violation("P9 hang", f"{action} of {worker}")
    if action.worker in worker.runs:
        _check_is_due(model, now, worker.runs[action.worker], action)
    elif action.may_unwind:
        raise Violation("unwinding", f"{action} of {worker}")
    if worker.lanes <= 1 or worker.is_asked:  # ``range_checks`` covers a worker that was asked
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


def _check_replace(model: LaneModel, now: float, action: Replace) -> None:
    worker = model.workers.get(action.worker)
    if worker is None:
        raise Violation("replace", f"{action} names no process")
    replaced = [
        one for one in model.workers.values() if one.pool == worker.pool and one.is_replaced
    ]
    if len(replaced) >= len(model.slots_of(worker.pool)):
        raise Violation("replace", f"{action}, and the pool has one beside each slot")
    if worker.is_replaced or worker.is_retired or not worker.ignored_runs(now + TINY_S):
        raise Violation("replace", f"{action} is not called for: {worker}")


def _check_released(model: LaneModel, now: float, action: Released) -> None:
    worker = model.workers.get(action.worker)
    if worker is None or worker.runs or not worker.is_retired:
        raise Violation("retired", f"{action} of {worker}")


_CHECKS = {
    Forward: _check_forward,
    Hedge: _check_forward,
    AttemptFailed: _check_attempt_failed,
    Answer: _check_answer,
    Refuse: _check_refuse,
    Cancel: _check_cancel,
    Kill: _check_kill,
    Replace: _check_replace,
    Released: _check_released,
}


# --- actions that are missing ------------------------------------------------------------------


def _check_dates(model: LaneModel, now: float) -> None:
    for request in model.open_requests.values():
        runs = [model.run(id) for id in request.current]
        dates = [min(run.expires_at, run.task_ends_at) for run in runs if run is not None]
        if min([request.deadline, *dates]) <= now - TINY_S:
            raise Violation("P1 deadline", f"the time of {request} is over")
    for worker in model.workers.values():
        for run in worker.runs.values() if worker.can_be_killed or worker.lanes > 1 else ():
            if run.cancelled_at == NEVER and run.ends_at <= now - TINY_S:
                raise Violation("P9 hang", f"{run} goes on after its limit")
        is_silent = worker.is_blocked and not worker.runs and worker.blocked_until <= now - TINY_S
        if is_silent and worker.can_be_killed and worker.emptied_at <= now - 1:
            raise Violation("blocked", f"{worker} is not killed")


def _check_settled(model: LaneModel, now: float) -> None:
    """Check that no request waits for an attempt that has ended, and that each retired process
    without work was released."""
    for request in model.open_requests.values():
        for id in request.current:
            if model.run(id) is None or model.is_cancelled(id):
                raise Violation("P1 one answer", f"{request} waits for {id}, which has let it go")
    for worker in model.workers.values():
        if worker.is_retired and not worker.runs:
            raise Violation("retired", f"{worker} is free and not released")


def _check_waiting(model: LaneModel, now: float) -> None:
    """Check that no request waits while a worker has room, and no suspect while a process is
    empty."""
    waiting = [request for request in model.open_requests.values() if request.is_waiting]
    for request in waiting:
        if _has_worker(model, now, request):
            raise Violation("P4 failover", f"{request} waits, and a worker has room")
        is_needed = request.is_suspect and any(
            model.may_be_needed(pool, now) for pool in model.pools_for(request)
        )
        if request.is_suspect and not is_needed and _has_empty_process(model, now, request):
            raise Violation("suspects", f"{request} waits, and a process is empty")


def _untried(model: LaneModel, request: OpenRequest, pool: str) -> list[Worker]:
    return [worker for worker in model.in_rotation(pool) if worker.id.slot not in request.avoided]


def _open_to(model: LaneModel, now: float, request: OpenRequest, pool: str) -> list[Worker]:
    """Return the untried processes from which the rules of containment certainly do not keep the
    request."""
    rules = model.containment
    wanted = [one for one in model.in_rotation(pool) if one.id.slot not in rules.may_avoid(request)]
    return [worker for worker in wanted if not rules.may_hold(request, worker, now)]


def _pools_to_wait_for(model: LaneModel, request: OpenRequest) -> list[str]:
    """Return the pools that the request may wait for, or none if the model cannot tell why it
    waits."""
    waits_for_key = request.arrived.key is not None and not request.attempts
    if not request.is_usual or request.is_next_chunk or waits_for_key or model.may_wait_for_batch:
        return []
    return [pool for pool in model.pools_for(request) if _may_be_waited_for(model, pool)]


def _may_be_waited_for(model: LaneModel, pool: str) -> bool:
    is_asked = any(one.is_asked and one.pool == pool for one in model.workers.values())
    return is_asked or bool(model.in_rotation(pool) or model.spares.slots_of(pool))


def _may_be_reserved(model: LaneModel) -> bool:
    return any(request.may_be_suspect for request in model.open_requests.values())


def _has_worker(model: LaneModel, now: float, request: OpenRequest) -> bool:
    """Whether each pool that the request may wait for has room. One process may be reserved for
    suspects, unless it is the pool's last, or the request has waited for long."""
    pools = [] if request.may_be_suspect else _pools_to_wait_for(model, request)
    counts = [
        [one.has_room(now) for one in _open_to(model, now, request, p)].count(True) for p in pools
    ]
    fewest = min(counts, default=0)
    is_last = all(len(model.in_rotation(p)) == 1 < model.count_own_slots(p) for p in pools)
    is_needed = is_last or now >= request.waits_until + TINY_S
    return fewest > 1 or (fewest == 1 and (is_needed or not _may_be_reserved(model)))


def _has_empty_process(model: LaneModel, now: float, request: OpenRequest) -> bool:
    """Whether each pool that the suspect may wait for has an empty process, and no other suspect
    has its turn."""
    others = [
        one for one in model.open_requests.values() if one.may_be_suspect and one is not request
    ]
    if any(other.current or other.avoided for other in others):
        return False
    pools = _pools_to_wait_for(model, request)
    return bool(pools) and all(
        _is_one_empty(_open_to(model, now, request, pool), request) for pool in pools
    )


def _is_one_empty(workers: list[Worker], request: OpenRequest) -> bool:
    """Whether one of the processes is empty. If there is only one, and nothing is known against the
    suspect, that process may still hold requests that have timed out."""
    if len(workers) != 1 or request.may_be_proven:
        return any(not worker.runs for worker in workers)
    runs = workers[0].runs.values()
    may_be_out = any(run.is_streaming or run.cancelled_at < NEVER for run in runs)
    return all(run.is_late for run in runs) and len(runs) < workers[0].lanes and not may_be_out


def check_awaited_runs(model: LaneModel, core: Dispatcher) -> None:
    """Check that no request still waits for a run that has ended. The model cannot demand its next
    attempt, because it does not know how long a request that has hung must let others go first."""
    for request in core.requests():
        is_held = request.wait_cause is not None and request.wait_cause.name == _RUN_ENDING
        if is_held and model.open_requests[request.id].awaits_end_of is None:
            raise Violation("P4 failover", f"{request.id} waits for a run that has ended")


def check_core_at_rest(model: LaneModel, core: Dispatcher, scenario: Scenario) -> None:
    """Check at the end that no lane has outlived its process or stays cancelled. Unless the faults
    last, all workers must be idle and empty."""
    left: list[WorkerId] = [
        id for id in model.used_lanes if core.pools.find(id) and model.process(id) is None
    ]
    if left:
        raise Violation("P8 bounded", f"{sorted(left)} have outlived their processes")
    for worker in model.workers.values():
        if worker.can_be_killed and any(map(model.is_cancelled, worker.runs)):
            raise Violation("ignored cancel", f"{worker} is never killed")
    is_calm = not scenario.is_lasting and Fault.DRAIN not in scenario.faults
    for worker in core.pools.workers() if is_calm else ():
        # Compare with ``!=``, because a core with a planted bug has its own copy of the states.
        if worker.state != State.IDLE or worker.at_work():
            raise Violation("P9 self-healing", f"{worker} at the end")
