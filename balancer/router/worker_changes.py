"""Tell the launcher which workers are ready, lost or released, and which it must start or stop.

For a worker at an endpoint, two parts of the balancer are told as well: ``EndpointSlots`` keeps the
worker's slot, and ``endpoint_reconnect.py`` connects to the worker again.
"""

from dataclasses import replace
from functools import partial
from time import monotonic

from balancer.protocol.control.balancer_protocol import Ready, RestartRequest
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.vocabulary import Batching, Reason
from balancer.router.clients.failed_requests import CRASH
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.outcomes.workers import has_begun
from balancer.router.endpoint_slots import EndpointSlots
from balancer.router.launcher_channel import LauncherChannel, worker_of
from balancer.router.links.loss_causes import LossCause
from balancer.router.remote_restarts import RemoteRestarts
from balancer.router.reports import log_messages
from balancer.router.reports.monitoring import Monitoring
from balancer.router.transport import Transport


class WorkerChanges:
    """Reacts when a worker connects, becomes ready or is lost, and when the core decides to start,
    stop, kill or replace a worker's process."""

    def __init__(
        self,
        transport: Transport,
        dispatcher: Dispatcher,
        monitoring: Monitoring,
        launcher: LauncherChannel,
        endpoint_slots: EndpointSlots,
    ) -> None:
        self._transport = transport
        self._dispatcher = dispatcher
        self._monitoring = monitoring
        self._launcher = launcher
        self._endpoint_slots = endpoint_slots
        self.remote_restarts = RemoteRestarts(transport, endpoint_slots, launcher)
        self._unbatched_pools: set[str] = set()
        """The pools for which ``_mention_batch_max`` has already logged its warning."""
        self._reconnects = transport.links.endpoints
        self._once_a_minute = LogThrottle()
        transport.links.on_awaiting_exit = self._before_exit
        transport.add_action_listener(act.Refuse, self._mention_revive_grace)
        transport.add_action_listener(act.Kill, self._report_hung)
        transport.add_action_listener(act.Released, self._report_released)
        transport.add_action_listener(act.Replace, self._ask_for_replacement)
        transport.add_action_listener(act.WorkerFailing, self._report_failing)
        transport.add_action_listener(act.StartWorker, self._ask_for_start)
        transport.add_action_listener(act.StopWorker, self._ask_for_stop)

    # --- the events of links ----------------------------------------------------------------------

    def after_link_event(self, event: ev.Event) -> None:
        """Handle a worker that has connected or become ready. Call this after the core has handled
        the same event."""
        if isinstance(event, ev.WorkerReady):
            self._on_worker_ready(event)
        elif isinstance(event, ev.WorkerConnected):
            self._on_worker_connected(event)

    def _on_worker_connected(self, event: ev.WorkerConnected) -> None:
        worker = self._dispatcher.pools.find(event.worker)
        if worker is not None:
            self._transport.links.set_pool(event.worker, worker.pool.name)
            if link := self._transport.links.open.get(event.worker):
                link.why_unfit = partial(self._endpoint_slots.why_unfit, event.worker.slot)
            self.remote_restarts.send_order(event.worker)
        else:
            # The core has not accepted this worker, because it was replaced while the balancer was
            # connecting to it. That can take seconds when descriptors are short. Release the
            # worker, or its process would wait forever for the permission to stop.
            self._transport.perform([act.Released(event.worker)])

    def _on_worker_ready(self, event: ev.WorkerReady) -> None:
        slot, incarnation, _ = event.worker
        self._reconnects.on_ready(event.worker)
        report: Ready = {"op": "ready", "slot": slot, "incarnation": incarnation}
        link = self._transport.links.open.get(event.worker)
        if link is not None and slot in self._endpoint_slots.configs:
            report["why_no_orders"] = link.why_no_orders
            report["descriptions"] = link.descriptions
        self._launcher.send(report)
        # Workers that are started on demand often come in a burst, and the log has one line for the
        # whole burst. So only event subscribers get the message about each worker.
        is_logged = slot not in self._endpoint_slots.on_demand
        self._endpoint_slots.on_ready(event.worker)
        # Send a remote worker the limits of its pool, such as ``max_requests``. They were already
        # sent when the worker connected, but sending them also starts the periodic check of these
        # limits, and that check covers only workers that are ready.
        self.remote_restarts.send_order(event.worker)
        self._mention_batch_max(event)
        if slot in self._endpoint_slots.addresses:
            self._launcher.log([replace(log_messages.in_rotation(slot), is_logged=is_logged)])

    def _mention_batch_max(self, event: ev.WorkerReady) -> None:
        """Warn if the worker's handler has a ``batch()`` method but ``batch_max`` is 1, so that
        every batch has only one request. The warning is logged once for each pool."""
        worker = self._dispatcher.pools.find(event.worker)
        if worker is None or event.batching is not Batching.WHOLE:
            return
        pool = worker.pool
        if pool.limits.batch_max == 1 and pool.name not in self._unbatched_pools:
            self._unbatched_pools.add(pool.name)
            option = self._monitoring.log.where_to_set("batch_max", worker.slot)
            self._launcher.log([log_messages.batches_of_one(pool.name, option)])

    def _mention_revive_grace(self, refusal: act.Refuse) -> None:
        """If a request was refused for lack of a worker while a remote worker of its pool was still
        loading, log a hint, at most once a minute. The hint names ``revive_grace``, the option that
        sets how long requests wait for a lost worker to return."""
        had_no_worker = refusal.reason in (Reason.EXHAUSTED, Reason.NO_WORKERS)
        if not (had_no_worker and refusal.has_awaited_worker):
            return
        pools = [pool.name for pool in self._dispatcher.pools_for(refusal.route)]
        slot = self._endpoint_slots.loading_in(pools)
        if slot is not None and self._once_a_minute.allows("revive_grace", monotonic()):
            option = self._monitoring.log.config.where_to_set("revive_grace")
            self._launcher.log([log_messages.refused_while_loading(slot, option)])

    def before_loss(self, event: ev.WorkerLost) -> None:
        """Report a lost worker. This must happen before the core handles the event, because the
        core then forgets which requests the worker held."""
        was_in_use = self._dispatcher.pools.find(event.worker) is not None
        self._report_loss(event)
        if event.cause is LossCause.ASKED_FOR_REPLACEMENT or event.is_over_memory:
            self._endpoint_slots.await_restart(event.worker)
        # A supervisor that has told how its worker has ended starts the next one.
        has_told = event.exit is not None and event.cause is not LossCause.MAY_NEED_HEADER
        is_loading = event.cause is LossCause.NO_HANDSHAKE or has_told
        self._endpoint_slots.on_unusable(event.worker.slot, is_loading=is_loading)
        self._endpoint_slots.on_gone(event.worker)
        self._log_loss(event, was_in_use=was_in_use or event.cause is LossCause.GIVEN_UP)

    def _before_exit(self, event: ev.WorkerLost) -> None:
        """Handle a lost link whose event waits to learn how the process has ended."""
        if event.worker.slot in self._endpoint_slots.addresses:
            # The core must know of the restart before it looks for the request's next worker.
            self._endpoint_slots.on_unusable(event.worker.slot, is_loading=True)
        else:
            self._report_loss(event)  # only then does the launcher kill a frozen worker

    def _report_loss(self, event: ev.WorkerLost) -> None:
        worker = self._dispatcher.pools.find(event.worker)
        holders = worker.at_work() if worker is not None else []
        assignments = [one.assignment for one in holders if has_begun(one, event)]
        requests = [id for one in assignments if one for id in one.requests]
        self._monitoring.keep_failed(requests, CRASH, event.worker.slot)
        names = self._monitoring.names(requests)
        self._launcher.send(
            {
                "op": "lost",
                "slot": event.worker.slot,
                "incarnation": event.worker.incarnation,
                "cause": event.cause,
                "request": names,
                "is_over_memory": event.is_over_memory,
            }
        )

    def _log_loss(self, event: ev.WorkerLost, *, was_in_use: bool) -> None:
        """Log that a worker at an endpoint was lost or cannot be used. For the workers that the
        launcher has started, the launcher logs the loss itself."""
        slot = event.worker.slot
        is_new = self._reconnects.record_problem(event)
        config = self._endpoint_slots.configs.get(slot)
        if config and config.strict_recycling and event.cause is LossCause.ASKED_FOR_REPLACEMENT:
            self._launcher.log([log_messages.lost(slot, LossCause.STOPPED)])
        elif was_in_use and slot in self._endpoint_slots.addresses:
            self._launcher.log([log_messages.lost(slot, event.cause)])
        elif is_new and slot not in self._endpoint_slots.vacated:
            address = self._endpoint_slots.addresses[slot]
            self._launcher.log([log_messages.unusable(slot, address, event.cause)])

    # --- the core's actions -----------------------------------------------------------------------

    def _report_hung(self, action: act.Kill) -> None:
        self._ask_for_restart(
            {
                "op": "unneeded" if action.is_unneeded else "hung",
                "slot": action.worker.slot,
                "incarnation": action.worker.incarnation,
                "request": self._monitoring.names(action.requests),
                "task_timeout_s": action.task_timeout_s,
                "fix_for_call": action.fix_for_call,
                "is_blocked": action.is_blocked,
                "may_unwind": action.may_unwind,
                "is_deadlocked": self._monitoring.inner_calls.was_deadlocked(action.requests),
            }
        )
        self._endpoint_slots.await_restart(action.worker)
        self._endpoint_slots.on_gone(action.worker)

    def _ask_for_replacement(self, action: act.Replace) -> None:
        slot, incarnation, _ = action.worker
        names = self._monitoring.names(action.requests)
        self._ask_for_restart(
            {"op": "replace", "slot": slot, "incarnation": incarnation, "request": names}
        )

    def _report_failing(self, action: act.WorkerFailing) -> None:
        why = f"its handler {log_messages.failures_of(action)}"
        if action.is_supervised and not (action.is_repeat or action.has_hung):
            self.remote_restarts.recycle(action.worker, why)
        elif action.is_ours and not action.is_repeat:
            slot, incarnation, _ = action.worker
            self._ask_for_restart(
                {"op": "recycle", "slot": slot, "incarnation": incarnation, "why": why}
            )

    def _ask_for_restart(self, report: RestartRequest) -> None:
        if address := self._endpoint_slots.address_of(worker_of(report)):
            report["address"] = address
        self._launcher.send(report)

    def _ask_for_start(self, action: act.StartWorker) -> None:
        self._launcher.send({"op": "start", "slot": action.slot})

    def _ask_for_stop(self, action: act.StopWorker) -> None:
        self._launcher.send({"op": "stop", "slot": action.worker.slot})

    def _report_released(self, action: act.Released) -> None:
        slot, incarnation, _ = action.worker
        self._launcher.send({"op": "released", "slot": slot, "incarnation": incarnation})
        self._endpoint_slots.on_gone(action.worker)
