"""Rare situations of batches. Each predicate is called before the model notes the event or
action."""

from balancer.protocol.vocabulary import AttemptFailure, Batching, Outcome, Reason, RequestId
from balancer.router.core import events as ev
from balancer.router.core.actions import Forward, ForwardBatch, Kill, Refuse
from tests.faults.simulation.checks.end_predicates import last_in_hand, refused
from tests.faults.simulation.records.batch_rules import fill_until, up_for
from tests.faults.simulation.records.core_model import CoreModel, arrivals_of
from tests.faults.simulation.records.records import Attempt, OpenRequest, State
from tests.faults.simulation.situations.situation_predicates import (
    Predicate,
    attempt_of,
    is_late,
    state_of,
    worker_of,
)


def held_batch(model: CoreModel, item: ev.BatchReplied | ev.ReplyArrived | ev.WorkerLost) -> bool:
    attempt = attempt_of(model, item)
    return attempt is not None and attempt.is_batch


# --- batches begin -----------------------------------------------------------------------------


def goes_to(batching: Batching) -> Predicate:
    def predicate(model: CoreModel, now: float, action: ForwardBatch) -> bool:
        worker = worker_of(model, action)
        return worker is not None and worker.batching is batching

    return predicate


def had_waited(model: CoreModel, now: float, action: ForwardBatch) -> bool:
    """Whether the batch leaves because a request's wait for it to fill has run out."""
    requests = [model.open_requests[one.request] for one in action.forwards]
    until = [fill_until(model.limits, request) for request in requests]
    return model.event is None and any(0 < at <= now for at in until)


def was_filled_up(model: CoreModel, now: float, action: ForwardBatch) -> bool:
    return bool(arrivals_of(model.event)) and len(action.forwards) == model.limits.batch_max


def some_were_declined(model: CoreModel, now: float, action: ForwardBatch) -> bool:
    return any(model.open_requests[one.request].failed for one in action.forwards)


def is_cut_short(model: CoreModel, now: float, action: ForwardBatch) -> bool:
    """Whether the batch has room for more, while a queued request must go alone."""
    taken = {one.request for one in action.forwards}
    left = [request for request_id, request in model.queued.items() if request_id not in taken]
    is_full = len(taken) == model.limits.batch_max
    return not is_full and any(request.must_go_alone and not request.is_suspect for request in left)


def waited_in_vain(model: CoreModel, now: float, action: Forward) -> bool:
    request = model.open_requests[action.request]
    return (
        model.event is None
        and not request.attempts
        and 0 < fill_until(model.limits, request) <= now
    )


def overtakes_who_waits(model: CoreModel, now: float, action: Forward) -> bool:
    request, worker = model.open_requests[action.request], worker_of(model, action)
    if worker is None or worker.batching is not Batching.WHOLE or not request.must_go_alone:
        return False
    return any(
        now < fill_until(model.limits, other) and up_for(model, other)[0] == worker.pool
        for other in model.queued.values()
    )


def each_goes_alone(model: CoreModel, now: float, action: Forward) -> bool:
    """Whether this request is the last of a dead worker's batch to get its next attempt, and all
    the others are still open."""
    request = model.open_requests[action.request]
    if not request.was_shared or request.failed[-1].why is not AttemptFailure.DIED:
        return False
    batch = request.attempts[-1]
    others = [
        model.open_requests.get(request_id)
        for request_id in batch.requests
        if request_id != action.request
    ]
    return all(other is not None and other.attempts[-1] is not batch for other in others)


# --- batches end -------------------------------------------------------------------------------


def is_mixed(model: CoreModel, now: float, event: ev.BatchReplied) -> bool:
    outcomes = {reply.outcome for reply in event.replies}
    return held_batch(model, event) and Outcome.ANSWER in outcomes and len(outcomes) > 1


def is_late_and_mixed(model: CoreModel, now: float, event: ev.BatchReplied) -> bool:
    """Whether a batch that has timed out answers one open request, and has no answer for
    another."""
    attempt = attempt_of(model, event)
    if not is_late(model, event) or attempt is None or len(event.replies) != len(attempt.requests):
        return False
    pairs = zip(attempt.requests, event.replies, strict=True)
    return len({r.outcome is Outcome.ANSWER for one, r in pairs if one in model.open_requests}) > 1


def is_miscounted(model: CoreModel, now: float, event: ev.BatchReplied | ev.ReplyArrived) -> bool:
    attempt = attempt_of(model, event)
    count = len(event.replies) if isinstance(event, ev.BatchReplied) else 1
    return attempt is not None and attempt.is_batch and count != len(attempt.requests)


def is_all_garbled(model: CoreModel, now: float, event: ev.BatchReplied) -> bool:
    return held_batch(model, event) and {r.outcome for r in event.replies} == {Outcome.GARBLED}


def retired_one_finishes(model: CoreModel, now: float, event: ev.BatchReplied) -> bool:
    return held_batch(model, event) and state_of(model, event) is State.DRAINING


def never_left(model: CoreModel, now: float, event: ev.WorkerLost) -> bool:
    return event.undelivered and held_batch(model, event)


def died_for_some(model: CoreModel, now: float, event: ev.WorkerLost) -> bool:
    """Whether a worker has died with a batch for which only some of the requests still waited."""
    attempt = attempt_of(model, event)
    if attempt is None or not attempt.is_batch or attempt.is_over:
        return False
    return len({_waits_for(model, attempt, request_id) for request_id in attempt.requests}) > 1


def tells_of_little(model: CoreModel, now: float, event: ev.ReplyArrived) -> bool:
    """Whether a request seemed too slow for a batch, but its worker reports a time that fits."""
    attempt = attempt_of(model, event)
    if attempt is None or attempt.is_batch or event.took_s is None:
        return False
    return event.took_s < model.limits.batch_budget_s < now - attempt.started_at


def client_goes(model: CoreModel, now: float, event: ev.ClientGone) -> bool:
    return any(
        request.current_attempt is not None and request.current_attempt.is_batch
        for request in model.open_requests.values()
        if request.arrived.client == event.client
    )


def _waits_for(model: CoreModel, attempt: Attempt, request_id: RequestId) -> bool:
    request = model.open_requests.get(request_id)
    return request is not None and request.current_attempt is attempt


def was_in_batch(model: CoreModel, now: float, request: OpenRequest) -> bool:
    return last_in_hand(model, now, request) and request.was_shared


def was_poison_in_company(model: CoreModel, now: float, request: OpenRequest) -> bool:
    """Whether the request had more deaths and timeouts than strikes, as after a failed batch."""
    harmed = sum(one.why in (AttemptFailure.DIED, AttemptFailure.TIMEOUT) for one in request.failed)
    return harmed > request.strikes


BATCHES: dict[type, dict[str, Predicate]] = {
    ForwardBatch: {
        "a batch went to a worker that takes one after another": goes_to(Batching.EACH),
        "a batch went to a worker that takes it whole": goes_to(Batching.WHOLE),
        "a batch had waited to be filled": had_waited,
        "a batch was filled by a newcomer": was_filled_up,
        "a batch held one that others had declined": some_were_declined,
        "a batch ended before one that must go alone": is_cut_short,
    },
    Forward: {
        "a request waited for company in vain": waited_in_vain,
        "one that must go alone overtook those that waited for company": overtakes_who_waits,
        "a batch died and each went again alone": each_goes_alone,
    },
    ev.BatchReplied: {
        "a batch was answered in part": is_mixed,
        "a late batch answered some and not others": is_late_and_mixed,
        "a batch with the wrong number of replies": is_miscounted,
        "a batch was garbled as a whole": is_all_garbled,
        "a retired worker finished its batch": retired_one_finishes,
    },
    ev.ReplyArrived: {
        "a batch with one reply for all": is_miscounted,
        "a worker told that its work took little of the time": tells_of_little,
    },
    ev.WorkerLost: {
        "a batch certainly never left": never_left,
        "a batch died that some waited for no more": died_for_some,
    },
    ev.ClientGone: {"a client went while its request was in a batch": client_goes},
    Refuse: {
        "a deadline passed within a batch": refused(Reason.DEADLINE, was_in_batch),
        "a drain ran out on a batch": refused(Reason.DRAINING, was_in_batch),
        "a failed batch found the queue full": refused(
            Reason.QUEUE_FULL, lambda _, __, request: request.was_shared
        ),
        "a request in company was poison": refused(Reason.POISONED, was_poison_in_company),
    },
    Kill: {
        "a worker was killed with a batch": lambda _, __, action: len(action.requests) > 1,
    },
}
