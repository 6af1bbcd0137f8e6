"""Run the balancer's main loop and exchange messages with the launcher."""

# mypy: enable-error-code="exhaustive-match"

import gc
import os
import socket
import time
from collections.abc import Iterable

from balancer.config.cluster import Config, from_json
from balancer.config.value_types_and_ranges import WORKERS_MAX
from balancer.control.balancer_protocol import AboutWorker, Command, Dial, Figures, RestartRequest
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import (
    DrainStarted,
    Event,
    Kill,
    OnceIdsRestored,
    Reconfigured,
    Released,
    Replace,
    SlotAdded,
    SlotRemoved,
    SlotRetired,
    Spoilt,
    WorkerConnected,
    WorkerId,
    WorkerLost,
    WorkerReady,
)
from balancer.net.listener import CannotBind
from balancer.process.descriptor_limit import descriptors_for_clients, raise_descriptor_limit
from balancer.server.launcher_channel import LauncherChannel
from balancer.server.links.endpoint_slots import EndpointSlots
from balancer.server.links.loss_causes import LossCause
from balancer.server.links.worker_socket import Target
from balancer.server.reports import log_messages
from balancer.server.reports.monitoring import Monitoring
from balancer.server.transport import Transport

SOCKETS_MAX = 64 + 2 * 3 * WORKERS_MAX
"""Most ZeroMQ sockets at a time. Each worker needs three: a REQ, its monitor, and the other end of
the monitor. A reload links old and new workers at the same time. The number cannot be raised later,
and an unused place costs eight bytes."""

_LINK_EVENTS = {WorkerConnected, WorkerReady, WorkerLost}


class LauncherGone(Exception):
    """Raised when the launcher has closed its channel. The balancer then exits."""


class Server:
    """The balancer's main loop: passes socket events to the scheduling core, carries out its
    decisions, and follows the launcher's commands."""

    def __init__(
        self,
        config: Config,
        launcher: socket.socket,
        *,
        cluster_run_id: str = "",
        once_ids: Iterable[bytes] = (),
    ) -> None:
        """Create the balancer. ``once_ids`` are the hashed ids of the at-most-once requests that
        earlier balancer processes sent to workers."""
        self._config = config
        slots = [(slot, pool) for pool in config.pools for slot in pool.slots]
        boot = os.urandom(3).hex()
        self._transport = Transport(
            config.limits,
            boot,
            SOCKETS_MAX,
            cluster_run_id=cluster_run_id,
            persist_once_id=lambda name: self._launcher.persist_once_id(name),
            connections_max=descriptors_for_clients(raise_descriptor_limit(), len(slots)),
            on_full=self._log_full,
        )
        self._transport.links.endpoints.configure(config.key)
        self._transport.links.keep_empty_in(config.pools_keeping_empty())
        settings = {pool.name: pool.settings for pool in config.pools}
        self._dispatcher = Dispatcher(config.limits, list(settings), settings)
        self._monitoring = Monitoring(
            self._transport.request_name,
            has_access_log=config.access_log,
            method_and_path=self._transport.frontend.recent.method_and_path if config.app else None,
            find_worker=self._dispatcher.pools.find,
        )
        self._launcher: LauncherChannel = LauncherChannel(
            launcher, self._transport.selector, self._on_command, self._on_launcher_gone
        )
        self._transport.add_action_listener(Kill, self._report_hung)
        self._transport.add_action_listener(Released, self._report_released)
        self._transport.add_action_listener(Replace, self._report_busy)
        self._transport.add_action_listener(Spoilt, self._report_spoilt)
        self._transport.emit(OnceIdsRestored(tuple(once_ids)))
        self._endpoints = EndpointSlots(self._transport)
        for slot, pool_name, _ in config.worker_slots():
            self._transport.emit(SlotAdded(slot, pool_name))

    def run(self) -> None:
        """Serve requests until the shutdown is complete. Raise CannotBind for an unusable
        address."""
        try:
            self._transport.frontend.bind(self._config.bind, self._config.ipc_mode)
        except CannotBind as error:
            self._launcher.send({"op": "cannot_bind", "error": str(error)})
            raise
        self._launcher.send({"op": "bound"})
        self._endpoints.follow(self._config)
        gc.freeze()  # what exists now lives as long as the process
        transport = self._transport
        dispatcher = self._dispatcher
        clock = time.monotonic
        while not dispatcher.drained:
            due_at = dispatcher.next_deadline()
            for event in transport.poll(due_at, has_no_idle_worker=dispatcher.has_no_idle_worker):
                self._handle(event)
            if due_at is not None and due_at <= clock():
                self._expire(clock())
        transport.flush()  # the last reply does not wait for the launcher
        self._launcher.log(self._monitoring.last_lines())
        self._launcher.finish(timeout_s=1.0)
        transport.close()

    def _handle(self, event: Event) -> None:
        now = time.monotonic()
        is_link_event = type(event) in _LINK_EVENTS
        if is_link_event and isinstance(event, WorkerLost):
            self._report_loss(event)
        actions = self._dispatcher.step(event, now)
        if actions:
            self._transport.perform(actions)
        messages = self._monitoring.record(now, event, actions)
        if messages:
            self._launcher.log(messages)
        if is_link_event:
            self._after_link_event(event)

    def _after_link_event(self, event: Event) -> None:
        """Follow up on a worker that has connected, become ready or been lost: update the
        connections and tell the launcher."""
        if isinstance(event, WorkerReady):
            self._on_worker_ready(event)
        elif isinstance(event, WorkerConnected):
            self._on_worker_connected(event)

    def _expire(self, now: float) -> None:
        actions = self._dispatcher.expire(now)
        if actions:
            self._transport.perform(actions)
            self._launcher.log(self._monitoring.record(now, None, actions))

    # --- reports to the launcher ------------------------------------------------------------------

    def _on_worker_connected(self, event: WorkerConnected) -> None:
        member = self._dispatcher.pools.find(event.worker)
        if member is not None:
            self._transport.links.set_pool(event.worker, member.pool.name)
        else:
            # The worker has been replaced meanwhile: when descriptors are short, connecting takes
            # seconds. Its process would wait forever for permission to stop.
            self._transport.perform([Released(event.worker)])

    def _on_worker_ready(self, event: WorkerReady) -> None:
        slot, incarnation = event.worker
        self._transport.links.endpoints.on_ready(event.worker)
        self._launcher.send({"op": "ready", "slot": slot, "incarnation": incarnation})
        self._endpoints.on_ready(event.worker)
        if slot in self._endpoints.addresses:
            self._launcher.log([log_messages.in_rotation(slot)])

    def _report_loss(self, event: WorkerLost) -> None:
        """Report a lost worker. This must happen before the core handles the event, because the
        core then forgets which requests the worker held."""
        member = self._dispatcher.pools.find(event.worker)
        held = member.held if member is not None else None
        names = self._monitoring.names(held.requests) if held is not None else None
        self._launcher.send(
            {
                "op": "lost",
                "slot": event.worker.slot,
                "incarnation": event.worker.incarnation,
                "cause": event.cause,
                "request": names,
            }
        )
        if event.cause is LossCause.ASKED_FOR_REPLACEMENT:
            self._endpoints.await_restart(event.worker)
        self._endpoints.on_gone(event.worker)
        self._log_loss(event, was_in_use=member is not None or event.cause is LossCause.GIVEN_UP)

    def _log_loss(self, event: WorkerLost, *, was_in_use: bool) -> None:
        """Log the loss of a worker at an endpoint. The launcher logs that of its own workers."""
        slot = event.worker.slot
        is_new = self._transport.links.endpoints.record_problem(event)
        if was_in_use and slot in self._endpoints.addresses:
            self._launcher.log([log_messages.lost(slot, event.cause)])
        elif is_new:
            address = self._endpoints.addresses[slot]
            self._launcher.log([log_messages.unusable(slot, address, event.cause)])

    def _report_hung(self, action: Kill) -> None:
        self._ask_for_restart(
            {
                "op": "unneeded" if action.is_unneeded else "hung",
                "slot": action.worker.slot,
                "incarnation": action.worker.incarnation,
                "request": self._monitoring.names(action.requests),
                "task_timeout_s": action.task_timeout_s,
            }
        )
        self._endpoints.await_restart(action.worker)
        self._endpoints.on_gone(action.worker)

    def _report_busy(self, action: Replace) -> None:
        slot, incarnation = action.worker
        names = self._monitoring.names(action.requests)
        self._ask_for_restart(
            {"op": "replace", "slot": slot, "incarnation": incarnation, "request": names}
        )

    def _report_spoilt(self, action: Spoilt) -> None:
        if action.is_ours and not action.is_repeat:
            slot, incarnation = action.worker
            why = f"its handler failed {action.errors} requests in a row while others succeeded"
            self._ask_for_restart(
                {"op": "recycle", "slot": slot, "incarnation": incarnation, "why": why}
            )

    def _ask_for_restart(self, report: RestartRequest) -> None:
        if address := self._endpoints.address_of(_worker_of(report)):
            report["address"] = address
        self._launcher.send(report)

    def _report_released(self, action: Released) -> None:
        slot, incarnation = action.worker
        self._launcher.send({"op": "released", "slot": slot, "incarnation": incarnation})
        self._endpoints.on_gone(action.worker)

    def _log_full(self, connections: int) -> None:
        self._launcher.log([log_messages.full(connections)])

    # --- commands from the launcher ---------------------------------------------------------------

    def _on_command(self, command: Command) -> None:
        match command["op"]:
            case "reconfigure":
                self._reconfigure(from_json(command["config"]))
            case "watch":
                self._monitoring.is_watched = command["is_watched"]
            case "drain":
                self._transport.emit(DrainStarted(command["timeout_s"]))
            case "add":
                self._transport.emit(SlotAdded(command["slot"], command["pool"]))
            case "retire":
                self._transport.emit(SlotRetired(command["slot"]))
            case "removed":
                self._transport.emit(SlotRemoved(command["slot"]))
            case "dial":
                self._dial(command)
            case "exited":
                self._transport.links.record_exit(_worker_of(command), command["cause"])
            case "status":
                self._launcher.send({"op": "status", "id": command["id"], **self._figures()})
            case "trace":
                now = time.monotonic()
                traces = self._monitoring.trace(self._dispatcher, command, now, time.time())
                self._launcher.send({"op": "trace", "id": command["id"], "requests": traces})
            case "in_use":
                used = self._endpoints.addresses_in_use()
                self._launcher.send({"op": "in_use", "round": command["round"], "addresses": used})

    def _dial(self, command: Dial) -> None:
        target = Target(
            _worker_of(command),
            command["endpoint"],
            stream_path="" if self._config.req_rep_only else command["stream_path"],
            is_ours=True,
            must_ping=True,
            beside_older=command["beside"],
        )
        self._transport.links.dial(target)

    def _figures(self) -> Figures:
        figures = self._monitoring.snapshot(self._dispatcher, time.monotonic())
        undelivered = self._transport.frontend.replies_undelivered
        figures["totals"] = {**figures["totals"], "replies_undelivered": undelivered}
        for slot, problem in self._transport.links.endpoints.problems().items():
            figures["workers"].setdefault(slot, {})["problem"] = problem
        return figures

    def _reconfigure(self, config: Config) -> None:
        """Apply new limits and pools. The launcher adds and removes its own workers by separate
        commands."""
        self._config = config
        self._monitoring.has_access_log = config.access_log
        self._transport.links.endpoints.configure(config.key)
        self._transport.frontend.limits = config.limits
        self._transport.links.keep_empty_in(config.pools_keeping_empty())
        settings = {pool.name: pool.settings for pool in config.pools}
        self._transport.emit(Reconfigured(config.limits, tuple(settings), settings))
        self._endpoints.follow(config)

    def _on_launcher_gone(self) -> None:
        if not self._dispatcher.drained:
            raise LauncherGone


def _worker_of(message: AboutWorker) -> WorkerId:
    return WorkerId(message["slot"], message["incarnation"])
