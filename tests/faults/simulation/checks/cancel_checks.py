"""Checks of cancelled requests: they end without a reply, and a worker that holds only such a
request is killed."""

from balancer.router.core import events as ev
from balancer.router.core.actions import Forget, Kill
from tests.faults.simulation.checks.end_checks import check_forget
from tests.faults.simulation.checks.kill_checks import check_kill
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import Violation


def check_forget_or_cancel(model: CoreModel, now: float, action: Forget) -> None:
    event = model.event
    if not isinstance(event, ev.RequestCancelled):
        check_forget(model, now, action)
    elif event.request != action.request or action.request not in model.open_requests:
        raise Violation("cancel", f"{action} because of {event}")


def check_kill_or_cancel(model: CoreModel, now: float, action: Kill) -> None:
    """Check a Kill. A cancellation may kill only a worker that holds just the cancelled request."""
    event, worker = model.event, model.worker_table.find(action.worker)
    if not isinstance(event, ev.RequestCancelled):
        check_kill(model, now, action)
        return
    attempt = worker.attempt if worker is not None else None
    if worker is None or attempt is None or not worker.is_ours:
        raise Violation("cancel", f"{action} because of {event}, but it is {worker}")
    if not attempt.requests == action.requests == (event.request,):
        raise Violation("cancel", f"{action} because of {event}, but it holds {attempt}")


def check_stopped(model: CoreModel, event: ev.RequestCancelled) -> None:
    """Check after a cancellation that the request is gone, and no worker of ours runs it alone."""
    if event.request in model.open_requests:
        raise Violation("cancel", f"{event}, and the request is kept")
    for worker in model.worker_table.workers.values():
        attempt = worker.attempt
        if worker.is_ours and attempt is not None and attempt.requests == (event.request,):
            raise Violation("cancel", f"{event}, and {worker} continues")
