"""Rare situations of requests that leave a full pool."""

from balancer.router.core.actions import Forward
from tests.faults.simulation.checks.overflow_checks import is_overflow
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.situations.situation_predicates import Predicate


def overflows(*, has_waited: bool) -> Predicate:
    def predicate(model: CoreModel, now: float, action: Forward) -> bool:
        worker = model.worker_table.workers[action.worker.slot]
        is_queued = action.request in model.queued
        request = model.open_requests[action.request]
        return is_queued is has_waited and is_overflow(model, now, request, worker)

    return predicate


OVERFLOWS: dict[type, dict[str, Predicate]] = {
    Forward: {
        "a request went to another pool as its own was full": overflows(has_waited=False),
        "a request had waited for a full pool and went to another": overflows(has_waited=True),
    },
}
