"""The failover: when an attempt has failed, send its request to the next worker, or give up.

``Failover.fail_attempt`` is the whole of it. Three events lead there: an empty or invalid reply
(``replies.py``), a timeout (``timeouts.py``), and the death of the worker (``workers.py``).

The request then takes the same path as a new one (``scheduling/scheduler.py``), but avoids the
workers that would only fail again (``requests/failed_attempts.py``). If it has to wait, it is
queued ahead of the requests of its priority that have had no attempt yet.

A request never runs twice at once. If we kill its worker or cancel its lane, the request waits
outside the queue until that run has ended. So does its error, or the client's next call could
overlap with that run. A hedged request waits only for the attempt that fails last.

At ``Limits.strikes`` strikes, a request is refused as poisoned, to protect the other workers.
"""

from dataclasses import replace

from balancer.protocol.vocabulary import AttemptFailure, Reason, WorkerId
from balancer.router.core.core_state import CoreState
from balancer.router.core.outcomes.lane_failover import share_out_blame
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.requests.failed_attempts import MAY_HAVE_RUN
from balancer.router.core.requests.request_lifecycle import Request, Step
from balancer.router.core.requests.requests import Requests
from balancer.router.core.requests.retry_budget import costs_budget
from balancer.router.core.requests.wait_log import WaitCause
from balancer.router.core.scheduling.item_clock import charge_attempt, count_lost_host
from balancer.router.core.scheduling.scheduler import Scheduler
from balancer.router.core.scheduling.suspects import Suspects
from balancer.router.core.scheduling.task_retries import skip_pools_without_retries
from balancer.router.core.scheduling.worker_choice import all_stay_dead, no_worker_left


class Failover:
    """Sends a request to the next worker after a failed attempt, or ends it with an error."""

    def __init__(
        self, core: CoreState, requests: Requests, scheduler: Scheduler, suspects: Suspects
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._suspects = suspects
        self._awaiting_end: dict[tuple[str, int], dict[int, list[Request]]] = {}
        """The requests that wait for the end of a run, by its process and then by its lane."""

    def fail_attempt(
        self,
        request: Request,
        worker: Worker,
        failure: AttemptFailure,
        now: float,
        *,
        is_ending: bool = False,
        is_silent: bool = False,
    ) -> None:
        """Record the failed attempt. Give up if no worker is left, and otherwise ask the next.

        ``is_ending`` means that we are ending the run, and that ``on_run_ended`` will follow.
        ``is_silent`` means that the worker's host has stopped answering, for which the request is
        not to blame.
        """
        self._record_failure(request, worker, failure, now, is_ending, is_silent)
        if request.runs.has_running_attempt:
            return  # the request was hedged, and the second worker goes on with it
        request.move(Step.ATTEMPT_FAILED)
        request.runs.refusal = self._reason_not_to_retry(request, failure, now, is_silent)
        if is_ending:
            runs = self._awaiting_end.setdefault(worker.id[:2], {})
            runs.setdefault(worker.id.lane, []).append(request)
            request.record_wait(WaitCause.RUN_ENDING, now)
        else:
            self._go_on(request, now)

    def on_run_ended(self, worker: WorkerId, now: float, *, is_certain: bool = True) -> None:
        """Let the requests go on that have waited for this killed process or cancelled lane.
        Without ``is_certain``, the run may still go on, but nothing more can be done to end it."""
        runs = self._awaiting_end.get(worker[:2], {})
        for lane in [worker.lane] if worker.lane else [*runs]:
            for request in runs.pop(lane, ()):
                if request.id in self._core.open_requests:
                    request.placement.is_final |= request.arrival.exclusive and not is_certain
                    self._go_on(request, now)
        if not runs:
            self._awaiting_end.pop(worker[:2], None)

    def _go_on(self, request: Request, now: float) -> None:
        reason = request.runs.refusal
        if reason is None:
            self.send_to_next_worker(request, now)
        elif reason is Reason.EXHAUSTED or (reason is Reason.POISONED and all_stay_dead(request)):
            self._requests.give_up(request, now)  # 503
        else:
            self._requests.refuse(request, reason, now)

    def send_to_next_worker(self, request: Request, now: float) -> None:
        """Send the request to an idle worker that it does not avoid, or queue it for one. A request
        that may have harmed its worker has fewer to choose from (``requests/containment.py``)."""
        if not self._suspects.hold_back_if_suspect(request, now):
            self._scheduler.schedule(request, now)

    # --- what a failure means for the request -----------------------------------------------------

    def _record_failure(
        self,
        request: Request,
        worker: Worker,
        failure: AttemptFailure,
        now: float,
        is_ending: bool,
        is_silent: bool,
    ) -> None:
        """Add the attempt to the request's history, and note which workers it avoids from now."""
        exit = worker.process.exit if failure is AttemptFailure.DIED else None
        if worker.is_lane and not is_silent:
            share_out_blame(request, worker, failure, self._suspects)
        self._requests.record_failed_attempt(
            request, worker.id, failure, now, is_ending=is_ending, is_silent=is_silent, exit=exit
        )
        # An exclusive request must never run twice at once, even if that costs its failover.
        is_cut_off = is_silent and failure is AttemptFailure.DIED
        may_still_run = is_cut_off or (failure is AttemptFailure.TIMEOUT and not is_ending)
        request.placement.is_final |= request.arrival.exclusive and may_still_run
        if request.arrival.is_item:
            if is_silent:
                count_lost_host(request, worker.process, now)
            charge_attempt(request, failure)
        _forget_finished_work(request, worker.pool, failure)
        if failure is AttemptFailure.EMPTY:
            self._skip_pool_if_configured(request, worker.pool)

    def _skip_pool_if_configured(self, request: Request, pool: Pool) -> None:
        """After an empty reply, skip the pool's other workers if ``on_empty`` asks for that."""
        if pool.limits.on_empty_next_pool:
            request.placement.excluded_pools |= {pool.name}

    # --- why a request may not go on --------------------------------------------------------------

    def _reason_not_to_retry(
        self, request: Request, failure: AttemptFailure, now: float, is_silent: bool
    ) -> Reason | None:
        """Return the reason to refuse the request, or None if it may have another attempt."""
        was_last_worker = no_worker_left(request)
        has_skipped_pools = skip_pools_without_retries(request)
        if was_last_worker:
            return Reason.EXHAUSTED
        if self._is_poison(request):
            return Reason.POISONED
        if has_skipped_pools and no_worker_left(request):
            return Reason.EXHAUSTED
        if not is_silent and not self._spend_retry_budget(request, failure, now):
            return Reason.RETRY_BUDGET
        return None

    def _is_poison(self, request: Request) -> bool:
        """Return True if the request has as many strikes as one request may have."""
        return request.suspicion.strikes >= self._core.limits.strikes

    def _spend_retry_budget(self, request: Request, failure: AttemptFailure, now: float) -> bool:
        """Take a retry from the cluster's budget, if this failure costs one. Return False if the
        request must be refused, because too many attempts have failed lately."""
        budget = self._requests.budget
        return not costs_budget(request, failure) or budget.spend(now, len(self._core.pools))


def _forget_finished_work(request: Request, pool: Pool, failure: AttemptFailure) -> None:
    """Keep a failure from being answered with None.

    A handler that never returns a value may have run this request already, and the client would
    then get None in the end. But now the handler of another pool has crashed, timed out or sent an
    invalid reply. None would hide that failure from the client, so the earlier run is forgotten.
    """
    if failure in MAY_HAVE_RUN and pool.name not in request.placement.excluded_pools:
        request.history = replace(request.history, done=None)
