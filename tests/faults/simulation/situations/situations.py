"""The table of rare situations, by the kind of event or action in which each shows.

A run that never reaches a situation has not tested it, so a long run must reach them all.
"""

from collections.abc import Iterable, Set

from balancer.protocol.vocabulary import Reason
from balancer.router.core import events as ev
from balancer.router.core.actions import Action, Answer, Ejected, Forward, Kill, Refuse
from tests.faults.simulation.checks import end_predicates as end
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import State
from tests.faults.simulation.situations import situation_predicates as at
from tests.faults.simulation.situations.batch_situations import BATCHES
from tests.faults.simulation.situations.hedge_situations import HEDGES
from tests.faults.simulation.situations.limit_situations import LIMITS
from tests.faults.simulation.situations.overflow_situations import OVERFLOWS
from tests.faults.simulation.situations.session_situations import SESSIONS

SITUATIONS: dict[type, dict[str, at.Predicate]] = {
    ev.RequestArrived: {
        "a request came while nobody was up": lambda model, _, __: not model.worker_table.workers,
        "a request came during the drain": lambda model, _, __: model.is_draining,
        "a once name came again while its first was open": at.name_is_open,
    },
    ev.ClientGone: {
        "a client went while its request was tried": at.client_goes_while(is_tried=True),
        "a client went while its request waited": at.client_goes_while(is_tried=False),
    },
    ev.DrainStarted: {
        "a drain began while requests waited": lambda model, _, __: bool(model.queued),
        "a second drain was less patient": lambda model, now, event: (
            model.is_draining and now + event.timeout_s < model.drain_ends_at
        ),
    },
    ev.Reconfigured: {
        "the order of the pools changed while requests waited": lambda model, _, event: (
            bool(model.queued) and tuple(model.worker_table.slots) != event.pools
        ),
        "the queue became shorter than what waited": lambda model, _, event: (
            event.limits.queue_limit < len(model.queued)
        ),
    },
    ev.ReplyArrived: {
        "a late reply won the race": at.late_reply_wins,
        "a late reply answered a request that was back in the queue": at.late_reply_from_queue,
        "a late reply was of no use": at.late_reply_is_no_use,
        "a reply came on the date of its timeout": at.reply_on_the_date,
        "a reply came after its client had gone": at.reply_to_nobody,
        "a reply came twice": at.doubled_reply,
        "a reply came from a worker that is gone": at.old_news,
        "a retired worker answered": lambda model, _, event: (
            at.is_answer(event) and at.state_of(model, event) is State.DRAINING
        ),
        "the last that served was spared from ejection": at.spared_from_ejection,
    },
    ev.WorkerLost: {
        "a death was told twice": at.old_news,
        "an ejected worker died": at.holds(State.EJECTED),
        "an overdue worker died before it was killed": at.holds(State.OVERDUE),
        "a retired worker died with its request": at.holds(State.DRAINING),
        "a successor died before it was ready": lambda model, _, event: (
            event.worker in model.worker_table.aside
            and at.state_of(model, event) is State.CONNECTING
        ),
        "a worker died while its successor was starting": lambda model, _, event: (
            event.worker not in model.worker_table.aside
            and at.worker_of(model, event) is not None
            and bool(at.beside(model, event.worker.slot))
        ),
        "a worker died with a request that was over": at.lost_for_nobody,
        "a request certainly never left": lambda model, _, event: (
            event.undelivered and at.held_request(model, event) is not None
        ),
    },
    ev.WorkerConnected: {
        "a new process said that a busy one was dead": at.says_older_is_dead,
        "a second successor stood beside": lambda model, _, event: (
            event.beside_older and bool(at.beside(model, event.worker.slot))
        ),
    },
    ev.WorkerReady: {
        "a successor was ready while the older one was busy": at.ready_beside(is_busy=True),
        "a successor was ready while the older one was idle": at.ready_beside(is_busy=False),
        "a worker was ready twice": at.holds(State.IDLE),
        "a worker came back to those who had waited for it": lambda model, _, event: (
            any(request.grace_ends_at is not None for request in model.queued.values())
            or (bool(model.queued) and len(model.worker_table.workers) == 1)
        ),
    },
    ev.SlotRemoved: {
        "a busy slot was removed": at.slot_holds(State.BUSY),
        "a slot was removed with a successor beside": lambda model, _, event: bool(
            at.beside(model, event.slot)
        ),
    },
    ev.SlotRetired: {
        "an ejected worker was retired": at.slot_holds(State.EJECTED),
        "an overdue worker was retired": at.slot_holds(State.OVERDUE),
        "the last slot of a pool was retired while requests waited": at.pool_runs_empty,
    },
    Forward: {
        "an ejected worker was the last resort": at.last_resort,
        "a new process got the request that its predecessor died with": at.same_slot_again,
        "a pool with nobody up was passed over": at.passes_over_a_pool,
        "a suspect had waited until its pool could spare a worker": at.suspect_was_held,
        "a suspect went while a worker was being replaced": at.suspect_beside_loss,
        "a request went on while it avoided a slot": at.avoids_a_slot,
        "an attempt began with less time than a whole one": at.cut_by_deadline,
        "a request went to a fifth worker": lambda _, __, action: action.attempt == 5,
    },
    Answer: {
        "an answer came after three kinds of failure": lambda _, __, action: end.causes(action) > 2,
        "an answer came in the last moment": lambda model, now, action: (
            model.open_requests[action.request].deadline <= now
        ),
    },
    Refuse: {
        "exhausted for three kinds of failure": lambda _, __, action: (
            action.reason is Reason.EXHAUSTED and end.causes(action) > 2
        ),
        "a deadline fell between a death and the retry": end.refused(
            Reason.DEADLINE, end.waits_after_death
        ),
        "a deadline passed while a worker held the request": end.refused(
            Reason.DEADLINE, end.last_in_hand
        ),
        "a failed attempt found the queue full": end.refused(Reason.QUEUE_FULL, end.was_tried),
        "poison was stopped while others waited": end.refused(Reason.POISONED, end.others_wait),
        "the retry budget was spent": end.refused(Reason.RETRY_BUDGET, end.was_tried),
        "nobody came back in time to a request that was tried": end.refused(
            Reason.EXHAUSTED, end.grace_ran_out
        ),
        "nobody came back in time to a request that was not": end.refused(
            Reason.NO_WORKERS, end.grace_ran_out
        ),
        "a once request ended because it may have run": end.refused(
            Reason.EXHAUSTED, lambda _, __, request: request.is_final
        ),
        "a drain ran out on a request that waited": end.refused(
            Reason.DRAINING, lambda model, _, request: request.arrived.request in model.queued
        ),
        "a drain ran out on a request that was tried": end.refused(
            Reason.DRAINING, end.last_in_hand
        ),
        "a queue timeout": end.refused(Reason.QUEUE_TIMEOUT, end.never_tried),
        "a duplicate was refused": lambda _, __, action: action.reason is Reason.DUPLICATE,
    },
    Kill: {
        "a worker that never got ready was killed": lambda _, __, action: not action.requests,
        "a worker was killed whose request was over": lambda model, _, action: any(
            request_id not in model.open_requests for request_id in action.requests
        ),
        "a retired worker was killed": at.holds(State.DRAINING),
    },
    Ejected: {
        "half of a pool was ejected": end.half_is_out,
        "a worker was ejected once more without a good reply between": end.ejected_again,
    },
}


_TABLES = (SITUATIONS, BATCHES, LIMITS, SESSIONS, HEDGES, OVERFLOWS)
_BY_KIND = {
    kind: [pair for table in _TABLES for pair in table.get(kind, {}).items()]
    for kind in {kind for table in _TABLES for kind in table}
}


def names() -> Iterable[str]:
    return (name for table in _TABLES for predicates in table.values() for name in predicates)


class Observer:
    """Notes which situations one world has reached."""

    def __init__(self, model: CoreModel, ignored: Set[str]) -> None:
        self.reached: set[str] = set()
        self._model = model
        self._left = {
            kind: [pair for pair in pairs if pair[0] not in ignored]
            for kind, pairs in _BY_KIND.items()
        }

    def look(self, now: float, item: ev.Event | Action | None) -> None:
        """Note the situations that the event or action reaches. Call it before the model notes
        it."""
        left = self._left.get(type(item))
        if not left:
            return
        reached = [name for name, predicate in left if predicate(self._model, now, item)]
        if reached:
            self.reached.update(reached)
            self._left[type(item)] = [pair for pair in left if pair[0] not in reached]
