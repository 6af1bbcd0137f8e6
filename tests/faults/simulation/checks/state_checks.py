"""Checks for actions that the core should have taken: forgotten requests, missed timers, and
exceeded limits."""

from collections import defaultdict

from balancer.protocol.vocabulary import Outcome
from balancer.router.core import events as ev
from tests.faults.simulation.checks.kill_checks import next_date
from tests.faults.simulation.checks.overflow_checks import check_overflowing
from tests.faults.simulation.records.batch_rules import fill_until, is_due, waits_in
from tests.faults.simulation.records.core_model import CoreModel, arrivals_of
from tests.faults.simulation.records.records import (
    AT_ONCE,
    NEVER,
    TINY_S,
    Availability,
    OpenRequest,
    Violation,
)
from tests.faults.simulation.records.sessions import may_keep_waiting


def check_placing(model: CoreModel, now: float, slots_before: int) -> None:
    """Check the limits for the requests that were accepted or join the queue in this step. A retry
    may exceed the queue's limit by one batch for each worker."""
    if model.unplaced:
        _check_room(model, [*model.unplaced.values()], slots_before)
    limits = model.limits
    for event in arrivals_of(model.event):
        if event.request not in model.open_requests:
            continue
        if model.of_client[event.client] > limits.client_limit:
            raise Violation("P8 bounded", f"{event} is above client_limit")
        if event.size_bytes > limits.max_body_bytes:
            raise Violation("P8 bounded", f"{event} is above max_body_bytes")
        if model.is_draining:
            raise Violation("drain", f"{event} is accepted")


def _check_room(model: CoreModel, joining: list[OpenRequest], slots_before: int) -> None:
    limits = model.limits
    is_again = any(request.attempts for request in joining)
    extra = slots_before * limits.batch_max if is_again else 0
    extra += max(map(model.extra_room, joining))
    waiting = len(model.queued) + len(joining)
    size_bytes = model.queued_bytes + sum(request.arrived.size_bytes for request in joining)
    if waiting > limits.queue_limit + extra:
        raise Violation("P8 bounded", f"{waiting} wait, the limit is {limits.queue_limit}")
    if size_bytes > limits.queue_limit_bytes + extra * limits.max_body_bytes:
        raise Violation("P8 bounded", f"{size_bytes} bytes wait: {limits.queue_limit_bytes}")


def check_retries(model: CoreModel, now: float) -> None:
    """Check that the retry budget holds. Called when a retry was charged to it."""
    retries, allowed = model.retries, model.retries_allowed(now)
    if retries.within_window(retries.again, now) > allowed:
        raise Violation("retry budget", f"{retries} allows {allowed}")


def check_settled(model: CoreModel, now: float) -> None:
    """Check that the core has done everything that this step's event calls for."""
    event, released = model.event, model.worker_table.released
    for request_id in released.requests if released is not None else ():
        request, reply = (
            model.open_requests.get(request_id),
            model.worker_table.replies.get(request_id),
        )
        if request is not None and released in (request.current_attempt, request.hedge):
            raise Violation("P1 one answer", f"{released} has ended, and its request still waits")
        if request is not None and reply is not None and reply.outcome is Outcome.ANSWER:
            raise Violation("P1 one answer", f"{event} is the answer and is not sent")
        if request is not None and reply is not None and reply.outcome is Outcome.DONE:
            _check_done(model, request)
    if isinstance(event, ev.ClientGone) and model.of_client[event.client]:
        raise Violation("client gone", f"{event}, and its requests are kept")
    if model.worker_table.to_release:
        raise Violation("retired", f"{model.worker_table.to_release} are free and not released")
    if model.worker_table.to_eject:
        raise Violation("ejection", f"{model.worker_table.to_eject} are not ejected")
    if not model.open_requests.keys().isdisjoint(model.known_names):
        raise Violation("P6 once", f"{event} is taken in a second time")
    if model.unreadable is not None:
        raise Violation("P1 one answer", f"{event} gets no answer")


def _check_done(model: CoreModel, request: OpenRequest) -> None:
    """Check that a request whose handler has run without a value goes to another handler, or is
    answered at once."""
    is_elsewhere = (
        request.current_attempt is not None
        and request.current_attempt.pool not in request.declined_pools
    )
    if not is_elsewhere and model.availability(request) is Availability.NOBODY:
        raise Violation("done", f"{request} waits for another copy of what is done")


def check_waiting(model: CoreModel, now: float) -> None:
    """Check that each queued request has a reason to wait. Some worker must be left to ask. No
    untried worker may be idle, unless the request waits for a batch to fill or for its key's
    worker, or the rules of ``containment.py`` keep it from that worker."""
    if not model.queued:
        return
    company: defaultdict[str, list[OpenRequest]] = defaultdict(list)
    for availability in AT_ONCE:
        for request in model.waiting[availability]:
            pool = waits_in(model, now, request)
            if pool is not None:
                company[pool].append(request)
            elif not may_keep_waiting(model, request):
                raise Violation("P4 failover", f"{request} waits though {availability}")
    if model.has_overflow:
        check_overflowing(model, now)
    for request in model.queued.values():
        if request.is_poison:
            raise Violation("P7 poison", f"{request} waits with its last strike")
        if request.fates and None not in request.fates:
            raise Violation("P5 honest", f"{request} waits instead of getting its error")
    for request in model.waiting[Availability.NOBODY]:
        raise Violation("P5 503 last", f"{request} waits and nobody is left to ask")
    if model.event is None:
        for request in model.queued.values():
            if request.grace_ends_at is not None or request.patience_ends_at is not None:
                _check_patience(model, now, request)
    for pool, requests in company.items():
        if is_due(model, requests):
            raise Violation("batch", f"{requests} wait for more in {pool}, and somebody is idle")


def _check_patience(model: CoreModel, now: float, request: OpenRequest) -> None:
    if request.grace_ends_at is not None and now > request.grace_ends_at + TINY_S:
        raise Violation("P5 503 last", f"{request} waits longer than revive_grace_s")
    if request.patience_ends_at is not None and now > request.patience_ends_at + TINY_S:
        raise Violation("queue timeout", f"{request} waits longer than queue_timeout_s")


def check_dates(model: CoreModel, now: float, next_deadline: float | None) -> None:
    """Check that no timer was missed, and that the core's next deadline is early enough. In a step
    that has handled timers, all timers up to now must have fired."""
    soonest = _soonest_date(model, now)
    if model.event is None and soonest <= now - TINY_S:
        raise Violation("P1 deadline", f"what was due at {soonest} was not done")
    if model.event is None and next_deadline is not None and next_deadline <= now:
        raise Violation("P1 deadline", f"{next_deadline} is due and was passed over")
    if soonest != NEVER and (next_deadline is None or next_deadline > soonest + TINY_S):
        raise Violation("P1 deadline", f"the next date is {soonest}, not {next_deadline}")


def _soonest_date(model: CoreModel, now: float) -> float:
    # Loops and comparisons instead of ``min``: this runs after every step, for every request.
    soonest = model.drain_ends_at if model.is_draining and model.open_requests else NEVER
    for request in model.open_requests.values():
        if request.deadline < soonest:
            soonest = request.deadline
    for request in model.waiting[Availability.IDLE]:
        if waits_in(model, now, request) is not None:
            soonest = min(soonest, fill_until(model.limits, request))
    for request in model.queued.values():
        if request.sticky_until and request.sticky_until < soonest:
            soonest = request.sticky_until
    for worker in model.worker_table.all():
        if (date := next_date(worker)) < soonest:
            soonest = date
    return soonest


def check_holders(model: CoreModel, now: float) -> None:
    """Check that each attempt that a request waits for is still in its worker, and has not timed
    out."""
    for request in model.open_requests.values():
        if request.current_attempt is None and request.hedge is None:
            continue
        for attempt in (request.current_attempt, request.hedge):
            if attempt is None:
                continue
            worker = model.worker_table.find(attempt.worker)
            if worker is None or worker.attempt is not attempt:
                raise Violation("P1 one answer", f"{request} waits for a worker that lets it go")
            if attempt.is_over:
                raise Violation("P4 failover", f"{request} waits for an attempt whose time is over")
