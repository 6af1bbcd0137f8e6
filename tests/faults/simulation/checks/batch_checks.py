"""Checks of ForwardBatch: which requests may share a batch, how many, and which worker gets it."""

from itertools import combinations

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Batching, RequestId
from balancer.router.core.actions import Forward, ForwardBatch
from tests.faults.simulation.checks.attempt_checks import check_forward, check_times
from tests.faults.simulation.records.batch_rules import room_for
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import OpenRequest, State, Violation, Worker
from tests.faults.simulation.records.time_limits import own_limit_s
from tests.faults.simulation.records.turns import is_of_same

ASK_EVERY = 37


def check_forward_batch(model: CoreModel, now: float, action: ForwardBatch) -> None:
    """Check each attempt of the batch by itself, and then the batch as a whole."""
    request_ids = [one.request for one in action.forwards]
    if len(request_ids) < 2 or len(set(request_ids)) < len(request_ids):
        raise Violation("batch", f"{action} is no batch")
    if any(one.worker != action.worker for one in action.forwards):
        raise Violation("batch", f"{action} goes to several workers")
    earlier: set[RequestId] = set()
    for one in action.forwards:
        check_forward(model, now, one, earlier)
        earlier.add(one.request)
    worker = model.worker_table.workers[action.worker.slot]
    requests = [model.open_requests[request_id] for request_id in request_ids]
    _check_worker(now, action, worker)
    for request in requests:
        _check_company(request, requests[0], model.limits)
    check_times(model, now, action.forwards)
    _check_size(model, now, action, worker)
    if not model.has_routes:  # with routes, a request may have waited for another pool
        _check_order(model, requests)


def check_lone_forward(model: CoreModel, now: float, action: Forward) -> None:
    """Check a Forward that is not part of a batch, including its ``wants_time``.

    The core must ask a worker now and then how long a request took, but only a worker that may get
    batches.
    """
    check_forward(model, now, action)
    check_times(model, now, [action])
    worker = model.worker_table.workers[action.worker.slot]
    may_batch = model.limits.batch_max > 1 and worker.batching is Batching.EACH
    if action.wants_time and not may_batch:
        raise Violation("batch", f"{worker} is asked for its time, and gets no batches")
    unasked = model.worker_table.unasked
    unasked[worker.pool] = unasked[worker.pool] + may_batch if not action.wants_time else 0
    if unasked[worker.pool] >= ASK_EVERY:
        raise Violation("batch", f"{worker} is not asked, nor were those before")


def _check_worker(now: float, action: ForwardBatch, worker: Worker) -> None:
    if worker.batching is Batching.NONE:
        raise Violation("batch", f"{action}, and the worker does not know what that is")
    if worker.state is State.EJECTED and worker.ejected_until > now:
        raise Violation("batch", f"{action} goes to a last resort")


def _check_company(request: OpenRequest, first: OpenRequest, limits: Limits) -> None:
    if request.arrived.once:
        raise Violation("P6 once", f"{request} goes in company")
    if request.must_go_alone or request.is_suspect:
        raise Violation("batch company", f"{request} must go alone")
    if own_limit_s(request, limits) != own_limit_s(first, limits):
        raise Violation("batch company", f"{request} has less or more time than {first}")


def _check_size(model: CoreModel, now: float, action: ForwardBatch, worker: Worker) -> None:
    count, limits = len(action.forwards), model.limits
    if count > limits.batch_max:
        raise Violation("P8 bounded", f"a batch of {count}, the limit is {limits.batch_max}")
    size_bytes = sum(model.open_requests[one.request].arrived.size_bytes for one in action.forwards)
    if size_bytes > limits.max_body_bytes:
        raise Violation("P8 bounded", f"a batch of {size_bytes} bytes: {limits.max_body_bytes}")
    room = room_for(model, now, worker)
    if count > room:
        raise Violation("batch size", f"{count} go to {worker}, which should get {room}")


def _check_order(model: CoreModel, requests: list[OpenRequest]) -> None:
    """Check that the queued requests of one client keep their order within the batch."""
    waited = [request for request in requests if request.arrived.request in model.queued]
    for one, other in combinations(waited, 2):
        if is_of_same(one, other) and other.arrived.request < one.arrived.request:
            raise Violation("turn", f"{one.arrived} is before {other.arrived} in a batch")
