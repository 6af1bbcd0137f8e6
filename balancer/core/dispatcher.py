"""The entry point of the balancer's decision logic: events go in, and actions come out.

Nothing else changes the core's state. The dispatcher passes each event to one part of the core, as
the table in its constructor says. The parts share one ``CoreState``, which collects their actions.
Events that concern several parts, such as a reload or a drain, are handled at the end of this file.

Four jobs may follow a handler:

1. The waiting requests are scheduled again. A handler that changes which workers there are usually
   does that itself. Two flags put it off. With ``must_reschedule``, ``expire`` does it once, after
   the last timer that is due. ``has_readmitted`` is set if scheduling itself has ended a worker's
   pause early; ``step`` then does it when the handler has returned.
2. If pools have a range, ``scaling.py`` starts workers for the requests that still wait.
3. If pools have ``overflow``, these requests go to idle workers of their fallback pools meanwhile.
4. If suspects wait for a process of their own, ``isolation.py`` reserves one and sends them to it.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from balancer.core import events as ev
from balancer.core.core_state import CoreState
from balancer.core.events import Action, Event, Reason
from balancer.core.limits import Limits
from balancer.core.outcomes.cancellation import Cancellation
from balancer.core.outcomes.failover_and_retry import Failover
from balancer.core.outcomes.lane_faults import LaneFaults
from balancer.core.outcomes.replies import Replies
from balancer.core.outcomes.spoilt_workers import SpoiltWorkers
from balancer.core.outcomes.streams import Streams
from balancer.core.outcomes.timeouts import Timeouts
from balancer.core.outcomes.workers import Workers
from balancer.core.pool_settings import NO_SETTINGS, PoolSettings
from balancer.core.pools.pool import Pool, Pools
from balancer.core.pools.spare_slots import Spare
from balancer.core.requests.queue import Queue
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.arrivals import Arrivals
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.ended_waits import EndedWaits
from balancer.core.scheduling.hedging import Hedging
from balancer.core.scheduling.isolation import Isolation
from balancer.core.scheduling.overflow import Overflow
from balancer.core.scheduling.scaling import Scaling
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.timers import Alarm

Handler = Callable[[Any, float], None]


class Dispatcher:
    """Turns events, such as a new request, into actions to perform before the next event.

    This class is not thread-safe, and time must not run backwards.
    """

    def __init__(
        self,
        limits: Limits,
        pools: Iterable[str],
        settings: Mapping[str, PoolSettings] = NO_SETTINGS,
    ) -> None:
        core = CoreState(limits, Pools(pools, settings))
        requests = Requests(core)
        spoilt = SpoiltWorkers(core)
        attempts = Attempts(core, requests, spoilt)
        scheduler = Scheduler(core, requests, attempts, spoilt)
        arrivals = Arrivals(core, requests, scheduler)
        waits = EndedWaits(core, requests, scheduler, attempts)
        isolation = Isolation(core, requests, scheduler, attempts)
        failover = Failover(core, requests, scheduler, isolation)
        workers = Workers(core, requests, scheduler, failover, isolation)
        replies = Replies(core, requests, scheduler, failover, workers, spoilt)
        timeouts = Timeouts(core, requests, scheduler, failover, workers)
        lane_faults = LaneFaults(core, scheduler, workers)
        cancellation = Cancellation(core, requests, scheduler, workers)
        streams = Streams(core, requests, scheduler, attempts, replies)
        self._core = core
        self._requests = requests
        self._spoilt = spoilt
        self._scheduler = scheduler
        self._workers = workers
        self._streams = streams
        self._isolation = isolation
        self._hedging = Hedging(core, requests, scheduler, attempts)
        self._overflow = Overflow(core, requests.queue, attempts)
        self._scaling = Scaling(core, requests.queue, scheduler, workers)
        self._drain_alarm: Alarm | None = None
        self._usual_handlers: dict[type[Event], Handler] = {
            # From clients.
            ev.RequestArrived: arrivals.on_request,
            ev.RequestsArrived: arrivals.on_requests,
            ev.RequestUnreadable: self._on_request_unreadable,
            ev.RequestCancelled: cancellation.on_cancelled,
            ev.ClientGone: self._on_client_gone,
            # From workers.
            ev.WorkerConnected: workers.on_connected,
            ev.WorkerReady: workers.on_ready,
            ev.WorkerLost: workers.on_lost,
            ev.ReplyArrived: replies.on_reply,
            ev.BatchReplied: replies.on_batch_reply,
            # From the launcher.
            ev.SlotAdded: self._on_slot_added,
            ev.SlotRemoved: self._on_slot_removed,
            ev.SlotRetired: self._on_slot_retired,
            ev.Reconfigured: self._on_reconfigured,
            ev.OnceIdsRestored: self._on_once_ids_restored,
            ev.DrainStarted: self._on_drain_started,
            # From timers.
            ev.TryTimedOut: timeouts.on_try_timed_out,
            ev.HangConfirmed: timeouts.on_hang_confirmed,
            ev.DeadlinePassed: waits.on_deadline_passed,
            ev.QueueTimedOut: waits.on_queue_timed_out,
            ev.GraceEnded: waits.on_grace_ended,
            ev.DeferralEnded: waits.on_deferral_ended,
            ev.StickyWaitEnded: waits.on_sticky_wait_ended,
            ev.BatchWaitEnded: waits.on_batch_wait_ended,
            ev.RetryDue: failover.later.on_due,
            ev.EjectionEnded: workers.on_ejection_ended,
            ev.HedgeDue: self._hedging.on_due,
            ev.DrainTimedOut: self._on_drain_timed_out,
            # About streams.
            ev.StreamArrived: streams.on_arrived,
            ev.ChunkAsked: streams.on_chunk_asked,
            ev.ChunkArrived: streams.on_chunk,
            ev.StreamKept: streams.on_kept,
            ev.StreamClosed: streams.on_closed,
            ev.StreamIdle: streams.on_idle,
            # About workers with lanes.
            ev.WorkerBlocked: lane_faults.on_blocked,
            ev.WorkerUnblocked: lane_faults.on_unblocked,
            ev.CancelIgnored: lane_faults.on_cancel_ignored,
            ev.WorkerClosing: lane_faults.on_closing,
            ev.ReservationEnded: isolation.on_reservation_ended,
            # About pools with a range.
            ev.SlotSpare: self._on_slot_spare,
            ev.IdleDue: self._scaling.on_idle_due,
            ev.IdleAnswered: self._scaling.on_idle_answered,
            ev.IdleUnanswered: self._scaling.on_idle_unanswered,
        }
        self._handlers = self._choose_handlers()

    # --- events in, actions out ----------------------------------------------------------------

    def step(self, event: Event, now: float) -> list[Action]:
        """Handle an event, such as a worker's reply, and return what the balancer must do."""
        self._handlers[type(event)](event, now)
        if self._spoilt.has_readmitted or self._isolation.is_active:
            self._reschedule(now)
        actions = self._core.actions
        self._core.actions = []
        return actions

    def expire(self, now: float) -> list[Action]:
        """Handle all timers that are due, and return the actions that follow from them.

        The timers are handled one at a time, because each may cancel the next. Waiting requests are
        rescheduled only once, after the last timer: hundreds of workers may time out together.
        """
        actions: list[Action] = []
        scheduler = self._scheduler
        timers = self._core.timers
        while (event := timers.pop_due(now)) is not None or scheduler.must_reschedule:
            if event is not None:
                actions += self.step(event, now)
            else:
                self._reschedule(now)
                actions += self._core.actions
                self._core.actions.clear()
        return actions

    def next_deadline(self) -> float | None:
        """Return when the next timer is due and ``expire`` must be called, or None."""
        return self._core.timers.next()

    # --- the jobs that follow a handler -----------------------------------------------------------

    def _reschedule(self, now: float) -> None:
        """Schedule the waiting requests again. Each that begins may end the pause of a worker."""
        self._isolation.serve(now)
        while self._spoilt.has_readmitted or self._scheduler.must_reschedule:
            self._spoilt.has_readmitted = False
            self._scheduler.reschedule_all(now)
            self._scale_and_overflow(now)
            self._isolation.serve(now)
        if self._core.pools.have_range:
            self._scaling.follow(now)  # requests may wait because a process was reserved

    def _scale_and_overflow(self, now: float) -> None:
        # Scaling comes first, or a pool without workers would leave all to its fallback pool.
        if self._core.pools.have_range:
            self._scaling.follow(now)
        if self._core.pools.have_overflow:
            self._overflow.serve(now)
            if self._core.pools.have_range:
                self._scaling.follow(now)  # the fallback pool may have no idle worker left

    def _choose_handlers(self) -> dict[type[Event], Handler]:
        """Return the table of handlers. If pools have a range or ``overflow``, each handler also
        serves those. Other clusters do not pay for the check."""
        if not (self._core.pools.have_range or self._core.pools.have_overflow):
            return self._usual_handlers
        return {event: self._with_jobs(handle) for event, handle in self._usual_handlers.items()}

    def _with_jobs(self, handle: Handler) -> Handler:
        def handle_with_jobs(event: Any, now: float) -> None:
            handle(event, now)
            # If ``_reschedule`` is about to run, it does these jobs itself.
            if not (self._scheduler.must_reschedule or self._spoilt.has_readmitted):
                self._scale_and_overflow(now)

        return handle_with_jobs

    # --- what the main loop and the status read ---------------------------------------------------

    @property
    def pools(self) -> Pools:
        """Return the pools and their workers, for reading only."""
        return self._core.pools

    def pools_for(self, route: str | None) -> tuple[Pool, ...]:
        """Return the pools that serve this route, those that match it most closely first."""
        return self._requests.routes.serving(route)

    @property
    def has_no_idle_worker(self) -> bool:
        """Return True if a new request could only be queued, so reading from clients can wait.
        Return False during a shutdown or a streamed result, whose messages need no idle worker."""
        for pool in self._core.pools.order:
            if pool.idle:
                return False
        return not self._requests.must_read_clients

    @property
    def is_draining(self) -> bool:
        return self._requests.is_draining

    @property
    def drained(self) -> bool:
        """Return True if the balancer is stopping and has finished all accepted requests."""
        return self._requests.is_draining and not self._requests and not self._streams.are_open

    @property
    def open_requests(self) -> int:
        return len(self._requests)

    def requests(self) -> list[Request]:
        """Return the open requests, for reading only."""
        return self._requests.all()

    @property
    def queue(self) -> Queue:
        return self._requests.queue

    def retry_budget(self, now: float) -> tuple[int, float]:
        """Return how many retries were made lately, and how many are allowed."""
        return self._requests.budget.balance(now, len(self._core.pools))

    # --- requests and their clients -----------------------------------------------------------

    def _on_request_unreadable(self, event: ev.RequestUnreadable, now: float) -> None:
        refusal = ev.Refuse(event.request, Reason.MALFORMED, detail=event.error, arrived_at=now)
        self._core.actions.append(refusal)

    def _on_once_ids_restored(self, event: ev.OnceIdsRestored, now: float) -> None:
        self._requests.once_ids.learn(event.ids)

    def _on_client_gone(self, event: ev.ClientGone, now: float) -> None:
        for request in self._requests.of(event.client):
            self._requests.drop(request)
        self._streams.on_client_gone(event, now)

    # --- slots and configuration ------------------------------------------------------------------

    def _on_slot_added(self, event: ev.SlotAdded, now: float) -> None:
        self._core.pools.add(event.slot, event.pool, is_ours=event.is_ours)
        if self._core.pools.update_order():
            self._reroute()
        self._scheduler.reschedule_all(now)

    def _on_slot_removed(self, event: ev.SlotRemoved, now: float) -> None:
        if self._core.pools.update_order(leaving=event.slot):
            self._reroute()
        self._workers.on_slot_removed(event.slot, now)

    def _on_slot_retired(self, event: ev.SlotRetired, now: float) -> None:
        if self._core.pools.update_order(leaving=event.slot):
            self._reroute()
        self._workers.on_slot_retired(event.slot, now)

    def _on_slot_spare(self, event: ev.SlotSpare, now: float) -> None:
        pools = self._core.pools
        had_range = pools.have_range
        if pools.update_order(leaving=event.slot):
            self._reroute()
        state = Spare.FREE if event.is_free else Spare.STOPPING
        self._workers.on_slot_spare(event.slot, pools.named(event.pool), state, now)
        if not had_range:  # the pool had one under an earlier balancer
            self._handlers = self._choose_handlers()
            self._scale_and_overflow(now)

    def _on_reconfigured(self, event: ev.Reconfigured, now: float) -> None:
        """Use new limits and pools from now on. Open requests keep their timers."""
        self._core.limits = event.limits
        self._core.pools.arrange(event.pools, event.settings)
        self._reroute()
        self._hedging.reconfigure(now)
        self._scheduler.reschedule_all(now)
        self._scaling.reconfigure()
        self._handlers = self._choose_handlers()
        self._scale_and_overflow(now)

    def _reroute(self) -> None:
        """Work out again which pools serve each open request, after the pools have changed."""
        self._requests.reroute()
        self._streams.keep_to_workers()

    # --- drain --------------------------------------------------------------------------------

    def _on_drain_started(self, event: ev.DrainStarted, now: float) -> None:
        self._requests.is_draining = True
        self._requests.must_read_clients = True
        self._core.timers.cancel(self._drain_alarm)
        self._drain_alarm = self._core.timers.set(now + event.timeout_s, ev.DrainTimedOut())

    def _on_drain_timed_out(self, event: ev.DrainTimedOut, now: float) -> None:
        for request in self._requests.all():
            self._requests.refuse(request, Reason.DRAINING, now)
        self._streams.forget_all()
