"""The entry point of the balancer's decision logic: events go in, and actions come out.

Nothing else changes the core's state. The dispatcher passes each event to one part of the core, as
the table in its constructor says. The parts share one ``CoreState``, which collects their actions.
Events that concern several parts, such as a reload or a drain, are handled at the end of this file.

After each event, ``_serve_waiting_requests`` checks whether a waiting request can go on. Only the
first step is needed for a plain failover:

1. If a worker has come or gone, the idle workers are served. If the worker was not just one of
   many, all waiting requests are scheduled again instead.
2. Suspects that must run alone in a process with lanes are sent to one, if it is free
   (``scheduling/suspects.py``).
3. Pools with a range start workers for the requests that still wait (``scaling.py``).
4. Pools with ``overflow`` send their waiting requests to idle workers of their fallback pools.

Last, if a handler has begun or ended a call to its own cluster, its default time limit is
suspended or restarted (``scheduling/view_clock.py``).
"""

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import APP_ROUTE, NO_SETTINGS, PoolSettings
from balancer.protocol.vocabulary import Reason, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.actions import Action, Refuse
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import Event
from balancer.router.core.health.failing_workers import FailingWorkers
from balancer.router.core.outcomes.cancellation import Cancellation
from balancer.router.core.outcomes.failover import Failover
from balancer.router.core.outcomes.lane_faults import LaneFaults
from balancer.router.core.outcomes.later_attempts import LaterAttempts
from balancer.router.core.outcomes.replies import Replies
from balancer.router.core.outcomes.silence import Silent, silence_scale_s
from balancer.router.core.outcomes.streams import Streams
from balancer.router.core.outcomes.timeouts import Timeouts
from balancer.router.core.outcomes.workers import Workers
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.routes import learn_functions
from balancer.router.core.pools.spare_slots import Spare
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scaling import Scaling
from balancer.router.core.scheduling.arrivals import Arrivals
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.scheduling.hedging import Hedging
from balancer.router.core.scheduling.item_clock import record_outages
from balancer.router.core.scheduling.overflow import Overflow
from balancer.router.core.scheduling.own_process import OwnProcess
from balancer.router.core.scheduling.resent_calls import ResentCalls
from balancer.router.core.scheduling.scheduler import Scheduler
from balancer.router.core.scheduling.suspects import Suspects
from balancer.router.core.scheduling.view_clock import ViewClock
from balancer.router.core.scheduling.wait_timers import WaitTimers
from balancer.router.core.timer_events import (
    AttemptTimedOut,
    BatchWaitEnded,
    CancelIgnored,
    DeadlinePassed,
    DrainEndsSoon,
    DrainTimedOut,
    EjectionEnded,
    GraceEnded,
    HangConfirmed,
    HedgeDue,
    IdleDue,
    IdleUnanswered,
    QueueTimedOut,
    ResentCallsDue,
    RetryDue,
    StickyWaitEnded,
    StreamIdle,
    SuspectsDue,
)
from balancer.router.core.timers import Timer

Handler = Callable[[Any, float], None]


class Dispatcher:
    """Turns each event, such as a new request, into the actions that the balancer must perform
    before it passes on the next event.

    This class is not thread-safe, and ``now`` must never decrease from one call to the next.
    """

    def __init__(
        self,
        limits: Limits,
        pools: Iterable[str],
        settings: Mapping[str, PoolSettings] = NO_SETTINGS,
    ) -> None:
        core = CoreState(limits, Pools(pools, settings))
        requests = Requests(core)
        failing = FailingWorkers(core)
        attempts = Attempts(core, requests, failing)
        scheduler = Scheduler(core, requests, attempts)
        waits = WaitTimers(core, requests, attempts)
        own_process = OwnProcess(core, requests.queue, attempts)
        suspects = Suspects(core, requests, scheduler, own_process)
        failover = Failover(core, requests, scheduler, suspects)
        later_attempts = LaterAttempts(core, requests, failover)
        workers = Workers(core, requests, failover)
        replies = Replies(core, requests, scheduler, failover, later_attempts, workers, failing)
        timeouts = Timeouts(core, requests, failover, workers)
        lane_faults = LaneFaults(core, workers, failover)
        cancellation = Cancellation(core, requests, workers)
        streams = Streams(core, requests, attempts, replies)
        resent = ResentCalls(core, requests, attempts, scheduler, streams.end_calls)
        arrivals = Arrivals(core, requests, scheduler, resent)
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._workers = workers
        self._streams = streams
        self._suspects = suspects
        self._hedging = Hedging(core, requests, attempts)
        self._overflow = Overflow(core, requests.queue, attempts)
        self._scaling = Scaling(core, requests.queue, workers, own_process)
        self._open_calls = requests.open_calls
        self._view_clock = ViewClock(core, requests.open_calls, attempts)
        self._drain_timer: Timer | None = None
        self._handlers: dict[type[Event], Handler] = {
            # From clients.
            ev.RequestArrived: arrivals.on_request,
            ev.RequestsArrived: arrivals.on_requests,
            ev.RequestUnreadable: self._on_request_unreadable,
            ev.RequestCancelled: cancellation.on_cancelled,
            ev.RequestsRecalled: cancellation.on_recalled,
            ev.ClientGone: self._on_client_gone,
            # From workers.
            ev.WorkerConnected: workers.on_connected,
            ev.WorkerReady: self._on_worker_ready,
            ev.WorkerLost: workers.on_lost,
            ev.ReplyArrived: replies.on_reply,
            ev.BatchReplied: replies.on_batch_reply,
            # From the launcher.
            ev.SlotAdded: self._on_slot_added,
            ev.SlotRemoved: self._on_slot_removed,
            ev.EndpointsLoading: self._on_endpoints_loading,
            ev.SlotRetired: self._on_slot_retired,
            ev.SlotVacated: workers.on_slot_vacated,
            ev.Reconfigured: self._on_reconfigured,
            ev.OnceIdsRestored: self._on_once_ids_restored,
            ev.RunsInherited: resent.on_inherited,
            ev.AppDrainStarted: self._on_app_drain_started,
            ev.DrainStarted: self._on_drain_started,
            # From timers.
            AttemptTimedOut: timeouts.on_attempt_timed_out,
            HangConfirmed: timeouts.on_hang_confirmed,
            DeadlinePassed: waits.on_deadline_passed,
            QueueTimedOut: waits.on_queue_timed_out,
            GraceEnded: waits.on_grace_ended,
            # This timer needs no handler. It only makes ``_serve_waiting_requests`` run.
            SuspectsDue: lambda event, now: None,
            StickyWaitEnded: waits.on_sticky_wait_ended,
            BatchWaitEnded: self._on_batch_wait_ended,
            RetryDue: later_attempts.on_retry_due,
            ResentCallsDue: resent.on_due,
            EjectionEnded: workers.on_ejection_ended,
            HedgeDue: self._hedging.on_due,
            DrainEndsSoon: self._on_drain_ends_soon,
            DrainTimedOut: self._on_drain_timed_out,
            # About streams.
            ev.ChunkAsked: streams.on_chunk_asked,
            ev.ChunkArrived: streams.on_chunk,
            ev.StreamKept: streams.on_kept,
            ev.StreamClosed: streams.on_closed,
            StreamIdle: streams.on_idle,
            # About workers with lanes, which run several requests at once.
            ev.WorkerBlocked: lane_faults.on_blocked,
            ev.WorkerUnblocked: lane_faults.on_unblocked,
            ev.SilenceChanged: lane_faults.on_silence_changed,
            CancelIgnored: lane_faults.on_cancel_ignored,
            ev.WorkerClosing: lane_faults.on_closing,
            # About pools with a range.
            ev.SlotSpare: self._on_slot_spare,
            IdleDue: self._scaling.on_idle_due,
            ev.IdleAnswered: self._scaling.on_idle_answered,
            IdleUnanswered: self._scaling.on_idle_unanswered,
        }

    # --- events in, actions out ----------------------------------------------------------------

    def step(self, event: Event, now: float) -> list[Action]:
        """Handle an event, such as a worker's reply, and return what the balancer must do."""
        self._handlers[type(event)](event, now)
        self._serve_waiting_requests(now)
        actions = self._core.actions
        self._core.actions = []
        return actions

    def expire(self, now: float, due_by: float = math.inf) -> list[Action]:
        """Handle the timers that are due, and return the actions that follow from them. Timers
        after ``due_by`` are left for a later call.

        The timers are handled one at a time, because the handler of one timer may cancel the next.
        The attempts of hundreds of workers may time out together. The waiting requests are then
        scheduled again only once, after the last of these timeouts.
        """
        timers = self._core.timers
        due_by = min(due_by, now)
        while (event := timers.pop_due(due_by)) is not None:
            self._handlers[type(event)](event, now)
            if not timers.is_due_next(AttemptTimedOut, due_by):
                self._serve_waiting_requests(now)
        actions = self._core.actions
        self._core.actions = []
        return actions

    def next_deadline(self) -> float | None:
        """Return when the next timer is due and ``expire`` must be called, or None."""
        return self._core.timers.next()

    def _serve_waiting_requests(self, now: float) -> None:
        """Let the waiting requests go on where that is possible, in the four steps that are listed
        at the top of this file. If a step changes which workers are available, the steps begin
        again."""
        pools = self._core.pools
        while True:
            if pools.must_reschedule:
                pools.must_reschedule = pools.has_changed = False
                self._scheduler.reschedule_all(now)
                self._suspects.review_all()
                record_outages(pools, now)
            elif pools.has_changed:
                pools.has_changed = False
                self._scheduler.serve_idle(now)
            if self._suspects.is_active and pools.is_settled:
                self._suspects.serve(now)
            # Scaling comes before overflow. Otherwise a pool that has shrunk to no workers would
            # pass all its requests to its fallback pool, and never start a worker.
            if pools.have_range and pools.is_settled:
                self._scaling.adjust_to_load(now)
            if pools.have_overflow and pools.is_settled:
                waiting = len(self.queue)
                self._overflow.serve(now)
                # With fewer waiting requests, a process may be reserved for suspects.
                pools.has_changed |= self._suspects.is_active and len(self.queue) < waiting
                if pools.have_range:
                    # The overflow may have taken the fallback pool's last idle worker, so the
                    # fallback pool may have to grow, too.
                    self._scaling.adjust_to_load(now)
            if not (pools.must_reschedule or pools.has_changed):  # ``is_settled``, but quicker
                break
        if self._open_calls.changed:
            self._view_clock.follow_calls(now)

    # --- what the main loop and the status read ---------------------------------------------------

    @property
    def pools(self) -> Pools:
        """Return the pools and their workers. The caller must not change them."""
        return self._core.pools

    @property
    def limits(self) -> Limits:
        return self._core.limits

    def ends_streams(self, worker_id: WorkerId, now: float) -> bool:
        """Return True if this worker has lanes, is shutting down, and has waited long enough for
        its streams to finish. Each stream is then ended at its next chunk, except for responses of
        known length that still make progress."""
        worker = self._core.pools.find(worker_id)
        return bool(worker and worker.lanes and now >= worker.lanes.streams_end_at)

    def silence_scale_s(self, worker_id: WorkerId, silent: Silent | None = None) -> float:
        """Return the longest time limit of the requests that this remote worker runs, or 0 if it is
        idle. The caller derives from it how long the worker may send nothing before it counts as
        lost. ``outcomes/silence.py`` has the rule, and explains ``silent``."""
        worker = self._core.pools.find(worker_id)
        return 0.0 if worker is None else silence_scale_s(worker, self._requests, silent or {})

    def pools_for(self, route: str | None) -> tuple[Pool, ...]:
        """Return the pools that serve this route, those that match it most closely first."""
        return self._requests.routes.serving(route)

    def has_name(self, name: str) -> bool | None:
        """Return whether the cluster serves exactly this name, or None if it cannot tell yet."""
        return self._requests.routes.has_name(name)

    @property
    def has_no_idle_worker(self) -> bool:
        """Return True if a new request could only be queued, so that the main loop may put off
        reading from clients.

        Return False during a shutdown, and while a stream waits for its client. A client's message
        can then be handled without an idle worker.
        """
        for pool in self._core.pools.order:
            if pool.idle:
                return False
        return not self._requests.must_read_clients

    @property
    def is_draining(self) -> bool:
        return self._requests.is_draining or self._requests.is_app_draining

    @property
    def is_app_drained(self) -> bool:
        """Return True if the web application takes no new request, and has none left."""
        if not self._requests.is_app_draining:
            return False
        has_request = any(one.arrival.route == APP_ROUTE for one in self._requests.all())
        return not has_request and not any(pool.at_work() for pool in self.pools_for(APP_ROUTE))

    @property
    def drained(self) -> bool:
        """Return True if the balancer is stopping and has finished all accepted requests."""
        return self._requests.is_draining and not self._requests and not self._streams.are_open

    @property
    def open_requests(self) -> int:
        return len(self._requests)

    def requests(self) -> list[Request]:
        """Return the open requests. The caller must not change them."""
        return self._requests.all()

    @property
    def queue(self) -> Queue:
        return self._requests.queue

    def retry_budget(self, now: float) -> tuple[int, float]:
        """Return how many retries were made in the window of the retry budget, and how many the
        budget allows."""
        return self._requests.budget.balance(now, len(self._core.pools))

    # --- requests and their clients -----------------------------------------------------------

    def _on_request_unreadable(self, event: ev.RequestUnreadable, now: float) -> None:
        refusal = Refuse(event.request, Reason.MALFORMED, detail=event.error, arrived_at=now)
        self._core.actions.append(refusal)

    def _on_once_ids_restored(self, event: ev.OnceIdsRestored, now: float) -> None:
        self._requests.once_ids.learn(event.ids)

    def _on_client_gone(self, event: ev.ClientGone, now: float) -> None:
        for request in self._requests.of(event.client):
            self._requests.drop(request, has_left=True)
        self._streams.on_client_gone(event, now)

    def _on_batch_wait_ended(self, event: BatchWaitEnded, now: float) -> None:
        for worker in reversed(list(self._core.pools.named(event.pool).idle.values())):
            self._scheduler.serve(worker, now)

    # --- slots and configuration ------------------------------------------------------------------

    def _on_worker_ready(self, event: ev.WorkerReady, now: float) -> None:
        worker = self._core.pools.find(event.worker)
        if worker is not None and learn_functions(worker.pool, event):
            self._reroute()
        self._workers.on_ready(event, now)

    def _on_slot_added(self, event: ev.SlotAdded, now: float) -> None:
        self._core.pools.add(event.slot, event.pool, is_ours=event.is_ours)
        if self._core.pools.update_order():
            self._reroute()

    def _on_slot_removed(self, event: ev.SlotRemoved, now: float) -> None:
        if self._core.pools.update_order(leaving=event.slot):
            self._reroute()
        worker = self._core.pools.current(event.slot)
        self._workers.on_slot_removed(event.slot, now)
        if worker is not None and event.keeps_trying:
            worker.pool.failing.add(event.slot)

    def _on_endpoints_loading(self, event: ev.EndpointsLoading, now: float) -> None:
        self._core.pools.set_loading(event.slots)

    def _on_slot_retired(self, event: ev.SlotRetired, now: float) -> None:
        if self._core.pools.update_order(leaving=event.slot):
            self._reroute()
        self._workers.on_slot_retired(event.slot, now)

    def _on_slot_spare(self, event: ev.SlotSpare, now: float) -> None:
        pools = self._core.pools
        if pools.update_order(leaving=event.slot):
            self._reroute()
        state = Spare.FREE if event.is_free else Spare.STOPPING
        self._workers.on_slot_spare(event.slot, pools.named(event.pool), state, now)

    def _on_reconfigured(self, event: ev.Reconfigured, now: float) -> None:
        """Apply the limits and pools of a reloaded configuration. The deadlines and timers of open
        requests stay as they are."""
        self._core.limits = event.limits
        self._core.pools.arrange(event.pools, event.settings)
        self._core.pools.derive_limits(event.limits)
        self._reroute()
        self._hedging.reconfigure(now)
        self._scaling.reconfigure()

    def _reroute(self) -> None:
        """Work out again which pools serve each open request, after the pools have changed."""
        self._core.pools.must_reschedule = True
        self._requests.reroute()
        self._streams.clear_pools_of_chunk_requests()

    # --- drain --------------------------------------------------------------------------------

    def _on_app_drain_started(self, event: ev.AppDrainStarted, now: float) -> None:
        self._requests.is_app_draining = True

    def _on_drain_started(self, event: ev.DrainStarted, now: float) -> None:
        self._requests.is_draining = True
        self._requests.must_read_clients = True
        self._core.timers.cancel(self._drain_timer)
        self._drain_timer = self._core.timers.set(now + event.timeout_s, DrainTimedOut())
        if any(request.arrival.is_item for request in self._requests.all()):
            self._core.timers.set(now + event.timeout_s * event.items_share, DrainEndsSoon())

    def _on_drain_ends_soon(self, event: DrainEndsSoon, now: float) -> None:
        """Stop starting items, because the shutdown has too little time left for them.

        The waiting items are refused, and their clients then send them to the next cluster that
        starts. Items that a handler has sent to its own cluster are exempt, because the handler's
        running request needs them in order to finish.
        """
        for item in self._requests.all():
            if item.arrival.is_item and item.arrival.outer is None:
                item.placement.is_drained = item.placement.must_run_alone = True
                if not item.runs.has_running_attempt:
                    self._requests.refuse(item, Reason.DRAINING, now)
        self._core.pools.must_reschedule = True

    def _on_drain_timed_out(self, event: DrainTimedOut, now: float) -> None:
        for request in self._requests.all():
            self._requests.refuse(request, Reason.DRAINING, now)
        self._streams.forget_all()
