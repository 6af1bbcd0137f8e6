"""The predicates of ``situations.py``. Each says whether an event or action is a rare situation.

A predicate is called just before the model notes the event or the action.
"""

from collections.abc import Callable
from typing import Any

from balancer.protocol.vocabulary import Outcome
from balancer.router.core import events as ev
from balancer.router.core.actions import Forward
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import (
    NEVER,
    Attempt,
    Availability,
    OpenRequest,
    State,
    Worker,
)

Predicate = Callable[[CoreModel, float, Any], bool]


def worker_of(model: CoreModel, item: Any) -> Worker | None:
    return model.worker_table.find(item.worker)


def state_of(model: CoreModel, item: Any) -> str | None:
    worker = worker_of(model, item)
    return worker.state if worker is not None else None


def attempt_of(model: CoreModel, item: Any) -> Attempt | None:
    worker = worker_of(model, item)
    return worker.attempt if worker is not None else None


def held_request(model: CoreModel, item: Any) -> OpenRequest | None:
    """Return the open request that the worker holds, or the first request of its batch."""
    attempt = attempt_of(model, item)
    return model.open_requests.get(attempt.requests[0]) if attempt is not None else None


def is_over_for_all(model: CoreModel, attempt: Attempt) -> bool:
    return not any(request_id in model.open_requests for request_id in attempt.requests)


def beside(model: CoreModel, slot: str) -> list[Worker]:
    return [
        worker
        for worker in model.worker_table.aside.values()
        if worker.id.slot == slot and worker.state is State.CONNECTING
    ]


def is_late(model: CoreModel, item: Any) -> bool:
    attempt = attempt_of(model, item)
    return attempt is not None and attempt.is_over


def is_answer(item: ev.ReplyArrived) -> bool:
    return item.reply.outcome is Outcome.ANSWER


# --- requests come, clients go -----------------------------------------------------------------


def name_is_open(model: CoreModel, now: float, event: ev.RequestArrived) -> bool:
    if not event.once or event.id is None:
        return False
    arrived = (request.arrived for request in model.open_requests.values())
    return any(other.once and other.id == event.id for other in arrived)


def client_goes_while(is_tried: bool) -> Predicate:
    def predicate(model: CoreModel, now: float, event: ev.ClientGone) -> bool:
        return any(
            request.arrived.client == event.client
            and (request.current_attempt is not None) is is_tried
            for request in model.open_requests.values()
        )

    return predicate


# --- replies -----------------------------------------------------------------------------------


def late_reply_wins(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    request = held_request(model, event)
    is_race = request is not None and request.current_attempt is not None and is_late(model, event)
    return is_race and is_answer(event)


def late_reply_from_queue(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    request = held_request(model, event)
    return request is not None and request.current_attempt is None and is_answer(event)


def late_reply_is_no_use(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    is_open = held_request(model, event) is not None
    return is_open and is_late(model, event) and not is_answer(event)


def reply_on_the_date(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    attempt = attempt_of(model, event)
    return attempt is not None and not attempt.is_over and attempt.times_out_at <= now


def reply_to_nobody(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    attempt = attempt_of(model, event)
    return attempt is not None and not attempt.is_over and is_over_for_all(model, attempt)


def doubled_reply(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    worker = worker_of(model, event)
    return worker is not None and worker.attempt is None


def spared_from_ejection(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    worker = worker_of(model, event)
    if worker is None or event.reply.outcome is not Outcome.GARBLED or worker.attempt is None:
        return False
    serving = [other for other in model.worker_table.workers.values() if other.pool == worker.pool]
    return worker.bad_attempts + 1 >= model.limits.ejection_tries and len(serving) == 1


# --- workers come and go -----------------------------------------------------------------------


def old_news(model: CoreModel, now: float, event: ev.WorkerLost | ev.ReplyArrived) -> bool:
    return worker_of(model, event) is None


def lost_for_nobody(model: CoreModel, now: float, event: ev.WorkerLost) -> bool:
    attempt = attempt_of(model, event)
    return attempt is not None and is_over_for_all(model, attempt)


def says_older_is_dead(model: CoreModel, now: float, event: ev.WorkerConnected) -> bool:
    older = model.worker_table.workers.get(event.worker.slot)
    is_newer = older is not None and older.id.incarnation < event.worker.incarnation
    return is_newer and older is not None and older.attempt is not None and not event.beside_older


def ready_beside(is_busy: bool) -> Predicate:
    def predicate(model: CoreModel, now: float, event: ev.WorkerReady) -> bool:
        older = model.worker_table.workers.get(event.worker.slot)
        if event.worker not in model.worker_table.aside or older is None:
            return False
        return (older.attempt is not None) is is_busy

    return predicate


def pool_runs_empty(model: CoreModel, now: float, event: ev.SlotRetired) -> bool:
    pools = [slots for slots in model.worker_table.slots.values() if event.slot in slots]
    return bool(model.queued) and any(len(slots) == 1 for slots in pools)


def holds(state: str) -> Predicate:
    return lambda model, now, item: state_of(model, item) is state


def slot_holds(state: str) -> Predicate:
    def predicate(model: CoreModel, now: float, event: ev.SlotRemoved | ev.SlotRetired) -> bool:
        worker = model.worker_table.workers.get(event.slot)
        return worker is not None and worker.state is state

    return predicate


# --- attempts ----------------------------------------------------------------------------------


def last_resort(model: CoreModel, now: float, action: Forward) -> bool:
    worker = worker_of(model, action)
    return worker is not None and now < worker.ejected_until < NEVER


def same_slot_again(model: CoreModel, now: float, action: Forward) -> bool:
    attempts = model.open_requests[action.request].attempts
    return any(attempt.worker.slot == action.worker.slot for attempt in attempts)


def passes_over_a_pool(model: CoreModel, now: float, action: Forward) -> bool:
    worker = worker_of(model, action)
    for pool, slots in model.worker_table.slots.items():
        if worker is None or pool == worker.pool:
            return False
        if slots and not any(slot in model.worker_table.workers for slot in slots):
            return True
    return False


def suspect_was_held(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    return request.is_suspect and request in model.waiting[Availability.HELD]


def suspect_beside_loss(model: CoreModel, now: float, action: Forward) -> bool:
    """Whether a suspect gets a worker while another of the pool is being replaced."""
    table, worker = model.worker_table, worker_of(model, action)
    if worker is None or not model.open_requests[action.request].is_suspect:
        return False
    lost = (table.has_served & table.slots[worker.pool].keys()) - table.workers.keys()
    return not all(map(table.is_static, lost))


def avoids_a_slot(model: CoreModel, now: float, action: Forward) -> bool:
    return model.open_requests[action.request].avoids_slots


def cut_by_deadline(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    return request.deadline < now + (request.arrived.try_timeout_s or model.limits.try_timeout_s)
