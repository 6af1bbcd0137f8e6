"""The balancer's main loop, and the launcher's commands to it.

The balancer handles all requests in one thread. ``_serve`` waits for events, such as a client's
request or a worker's reply, and each event goes through four steps:

1. ``Transport`` reads the sockets of clients and workers, and creates the event.
2. The core's ``Dispatcher`` decides what to do. It does no I/O itself, but returns actions, such as
   "forward this request to that worker" or "answer this client".
3. ``Transport`` performs the actions.
4. ``Monitoring`` counts the actions, and creates the lines for the log.

``_handle`` runs steps 2 to 4 for an event. ``_expire`` runs them when a timer of the core is due,
such as the timeout of an attempt.

The balancer starts and kills no process. The launcher does that, and the two exchange the messages
of ``protocol/control/balancer_protocol.py``. ``_on_command`` carries out the launcher's commands,
mostly by turning them into events for the core. In the other direction, ``WorkerChanges`` tells the
launcher which workers are ready, lost or to be killed.

The launcher announces the slots of its own workers. For workers at endpoints, ``EndpointSlots``
adds and removes the slots.
"""

# mypy: enable-error-code="exhaustive-match"

import gc
import os
import socket
import time
from collections.abc import Iterable

from balancer.config.cluster import Config
from balancer.config.json_and_toml import from_json
from balancer.config.value_types import WORKERS_MAX
from balancer.protocol.control.balancer_protocol import Command, Dial, Figures, Pulse
from balancer.protocol.net.delivery import LOOK_INTERVAL_S
from balancer.protocol.net.listener import CannotBind
from balancer.protocol.vocabulary import Exit, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.endpoint_slots import EndpointSlots
from balancer.router.launcher_channel import LauncherChannel, slot_event, worker_of
from balancer.router.links.worker_socket import Target
from balancer.router.readiness import Readiness
from balancer.router.reports import log_messages
from balancer.router.reports.advice import UNREAD_AFTER_S
from balancer.router.reports.lost_attempts import LostAttempts
from balancer.router.reports.monitoring import Monitoring
from balancer.router.transport import Transport
from balancer.router.worker_changes import WorkerChanges
from balancer.system.process.descriptor_limit import descriptors_for_clients, raise_descriptor_limit

SOCKETS_MAX = 64 + 2 * 3 * WORKERS_MAX
"""The most ZeroMQ sockets that the balancer can have open at once.

Each worker needs three: the REQ socket for its requests, and the two ends of the monitor that
reports when the REQ socket connects or disconnects. The number is doubled because during a reload
the balancer is connected to the old and the new workers at the same time. It allows for the largest
possible cluster, because libzmq cannot raise the limit later, and an unused place costs only eight
bytes.
"""

_LINK_EVENTS = {ev.WorkerConnected, ev.WorkerReady, ev.WorkerLost}
"""The events that report a change of the connection (link) to a worker. ``WorkerChanges`` needs
only these. They are in a set, so that the frequent events, requests and replies, cost just one
look-up."""


class LauncherGone(Exception):
    """Raised when the launcher has closed its channel. The balancer then exits."""


class Server:
    """The balancer's main loop: passes socket events to the scheduling core, performs the actions
    that the core decides on, and carries out the launcher's commands."""

    def __init__(
        self,
        config: Config,
        launcher: socket.socket,
        *,
        cluster_run_id: str = "",
        once_ids: Iterable[bytes] = (),
        directory: str = "",
        client_key: str | None = None,
    ) -> None:
        """Create the balancer. ``launcher`` is the socket that leads to the launcher process.
        ``client_key`` is the path of the key file, if clients need the key.

        The launcher replaces a balancer that has died, and three more arguments pass on what must
        outlive that. ``cluster_run_id`` identifies this run of the cluster to clients. ``once_ids``
        are the hashed ids of the at-most-once requests that earlier balancer processes have sent to
        workers, and that must not run again. ``directory`` is the cluster's runtime directory, in
        which each balancer records the calls that its workers run.
        """
        self._client_key = client_key
        slots = [(slot, pool) for pool in config.pools for slot in pool.slots]
        # The id of this balancer process. The name of each request begins with it.
        boot = os.urandom(3).hex()
        settings = config.pool_settings()
        self._dispatcher = Dispatcher(config.limits, list(settings), settings)
        self._readiness = Readiness(self._dispatcher.pools)
        self._transport = Transport(
            config.limits,
            boot,
            SOCKETS_MAX,
            cluster_run_id=cluster_run_id,
            directory=directory,
            persist_once_id=lambda name: self._launcher.persist_once_id(name),
            connections_max=descriptors_for_clients(raise_descriptor_limit(), len(slots)),
            on_full=self._log_full,
            log_refusal=self._log_refusal,
            is_ready=self._readiness.is_ready,
            has_name=self._dispatcher.has_name,
            ends_streams=self._dispatcher.ends_streams,
            try_timeout_s=self._try_timeout_s,
            silence_scale_s=self._dispatcher.silence_scale_s,
        )
        self._endpoint_slots = EndpointSlots(self._transport)
        self._monitoring = Monitoring(
            self._transport.request_name,
            self._transport.frontend.failed,
            method_and_path=self._transport.frontend.recent.method_and_path if config.app else None,
            find_worker=self._dispatcher.pools.find,
            is_endpoint=lambda slot: slot in self._endpoint_slots.addresses,
        )
        self._configure(config)
        self._drain_ends_at = 0.0
        self._lost_attempts: LostAttempts | None = None
        """With ``--otel``: keeps the attempts that ended without a reply, until a worker can record
        them in a trace. Otherwise None."""
        if config.otel:
            self._lost_attempts = LostAttempts(
                self._transport.frontend.open_requests,
                self._transport.request_name,
                self._dispatcher.pools.find,
            )
            self._transport.pass_traces(self._lost_attempts)
        self._launcher: LauncherChannel = LauncherChannel(
            launcher, self._transport.selector, self._on_command, self._on_launcher_gone
        )
        self._transport.emit(ev.OnceIdsRestored(tuple(once_ids)))
        self._changes = WorkerChanges(
            self._transport,
            self._dispatcher,
            self._monitoring,
            self._launcher,
            self._endpoint_slots,
        )
        for slot, pool_name, _ in config.worker_slots():
            self._transport.emit(ev.SlotAdded(slot, pool_name))

    def run(self) -> None:
        """Serve requests until the cluster has shut down. Raise CannotBind if the balancer cannot
        listen on the address for clients."""
        self._bind()
        self._serve()
        self._shut_down()

    def _bind(self) -> None:
        """Listen for clients and tell the launcher, then connect to the workers at endpoints."""
        config = self._config
        try:
            self._transport.frontend.bind(config.bind, config.ipc_mode, config.where_to_set("bind"))
            if self._client_key is not None:
                self._transport.bind_for_keys(self._client_key, self._log_refusal)
        except CannotBind as error:
            self._launcher.send({"op": "cannot_bind", "error": str(error)})
            raise
        self._launcher.send({"op": "bound"})
        self._endpoint_slots.configure(self._config)

    def _serve(self) -> None:
        """Handle events and timers, until a shutdown has begun and every request has ended."""
        # The objects created so far live as long as the process, so the garbage collector need not
        # scan them.
        gc.freeze()
        transport = self._transport
        dispatcher = self._dispatcher
        while not dispatcher.drained:
            # Sleep until there is input, but no longer than until the core's next timer.
            due_at = dispatcher.next_deadline()
            for event in transport.poll(due_at, has_no_idle_worker=dispatcher.has_no_idle_worker):
                self._handle(event)
            # Only those timers fire that were due before the input was read. So a reply that has
            # arrived in time is handled before the timeout of its attempt, even if this process
            # was paused after the read.
            if due_at is not None and due_at <= transport.read_at:
                self._expire(time.monotonic(), due_by=transport.read_at)

    def _handle(self, event: ev.Event) -> None:
        """Pass one event to the core, perform the core's actions, and count and log them."""
        now = time.monotonic()
        is_link_event = type(event) in _LINK_EVENTS
        if is_link_event:
            if isinstance(event, ev.WorkerLost):
                # The launcher is told which requests the lost worker had. The core forgets these
                # requests when it handles the event, so the report must come first.
                self._changes.before_loss(event)
            elif type(event) is ev.WorkerReady and self._changes.remote_restarts.hold_back(event):
                return
        actions = self._dispatcher.step(event, now)
        if self._lost_attempts is not None:
            self._lost_attempts.record(now, event, actions)
        if actions:
            self._transport.perform(actions)
        messages = self._monitoring.record(now, event, actions)
        if messages:
            self._launcher.log(messages)
        if is_link_event:
            self._changes.after_link_event(event)
            self._readiness.on_worker_changed()

    def _expire(self, now: float, due_by: float) -> None:
        """Fire the core's timers up to ``due_by``, then perform, count and log the actions."""
        actions = self._dispatcher.expire(now, due_by)
        if self._lost_attempts is not None:
            self._lost_attempts.record(now, None, actions)
        if actions:
            self._transport.perform(actions)
            self._launcher.log(self._monitoring.record(now, None, actions))

    def _serve_briefly(self, duration_s: float) -> bool:
        """Run the main loop for a short time during shutdown, to refuse new requests and answer the
        launcher. Return False once the time limit of the shutdown has passed."""
        ends_at = time.monotonic() + duration_s
        while time.monotonic() < ends_at:
            for event in self._transport.poll(ends_at):
                self._handle(event)
        return ends_at < self._drain_ends_at

    def _shut_down(self) -> None:
        # Send the last replies first, because sending the last log lines may have to wait for the
        # launcher.
        if incomplete := self._transport.frontend.deliver(self._serve_briefly):
            self._launcher.log(log_messages.answers_cut_off(incomplete, self._config.where_to_set))
        self._launcher.log(self._monitoring.cut_off_by_stop())
        self._launcher.log(self._monitoring.log.last_lines())
        self._launcher.finish(timeout_s=1.0)
        self._transport.close()

    def _log_full(self, connections: int) -> None:
        self._launcher.log([log_messages.full(connections)])

    def _log_refusal(self, text: str) -> None:
        self._launcher.log([log_messages.client_refused(text)])

    # --- commands from the launcher ---------------------------------------------------------------

    def _on_command(self, command: Command | Pulse) -> None:
        match command["op"]:
            case "pulse":
                # The launcher's heartbeat comes once a second. That is a good time to look for
                # problems that deserve a hint in the log, because it adds no work to each request.
                self._launcher.log(self._monitoring.advice(self._dispatcher, time.monotonic()))
            case "reconfigure":
                self._reconfigure(from_json(command["config"]))
            case "watch":
                self._monitoring.log.is_watched = command["is_watched"]
            case "drain_app":
                self._transport.emit(ev.AppDrainStarted())
                self._report_when_app_is_drained()
            case "drain":
                if not self._drain_ends_at:
                    self._warn_of_unread_streams()
                self._drain_ends_at = time.monotonic() + command["timeout_s"]
                items_share = self._config.items_share_of_drain
                self._transport.emit(ev.DrainStarted(command["timeout_s"], items_share))
            case "add" | "retire" | "vacate" | "removed" | "spare":
                self._transport.emit(slot_event(command))
            case "loading":
                self._endpoint_slots.set_loading(set(command["slots"]))
            case "dial":
                self._dial(command)
            case "restart":
                self._changes.remote_restarts.begin(command, time.monotonic())
            case "over_memory":
                self._transport.links.record_over_memory(worker_of(command))
            case "exited":
                exit = Exit(command["cause"], command["where"])
                self._transport.links.record_exit(worker_of(command), exit, command["is_crash"])
            case "status":
                self._launcher.send({"op": "status", "id": command["id"], **self._figures()})
            case "trace":
                now = time.monotonic()
                traces = self._monitoring.trace(self._dispatcher, command, now, time.time())
                self._launcher.send({"op": "trace", "id": command["id"], "requests": traces})
            case "failed":
                piece = self._transport.frontend.failed.piece(command["request"], command["offset"])
                self._launcher.send({"op": "failed", "id": command["id"], "found": piece})
            case "in_use":
                used = self._endpoint_slots.addresses_in_use()
                self._launcher.send({"op": "in_use", "round": command["round"], "addresses": used})

    def _warn_of_unread_streams(self) -> None:
        self._launcher.log(self._monitoring.unread_streams.check())
        self._transport.after(UNREAD_AFTER_S, self._warn_of_unread_streams)

    def _report_when_app_is_drained(self) -> None:
        # The launcher waits to hear that the web application has finished its last request. A timer
        # polls for that, so that the main loop needs no extra check for each request.
        if self._dispatcher.is_app_drained:
            self._launcher.send({"op": "app_drained"})
        else:
            self._transport.after(LOOK_INTERVAL_S, self._report_when_app_is_drained)

    def _dial(self, command: Dial) -> None:
        """Connect to a worker process that the launcher has started."""
        target = Target(
            worker_of(command),
            command["endpoint"],
            mark_path=command["mark_path"],
            is_ours=True,
            must_ping=True,
            beside_older=command["beside"],
            has_lanes=command.get("has_lanes", False),
        )
        self._transport.links.dial(target)

    def _figures(self) -> Figures:
        """Return the balancer's part of ``status --json``."""
        figures = self._monitoring.snapshot(self._dispatcher, time.monotonic())
        undelivered = self._transport.frontend.replies_undelivered
        figures["totals"] = {**figures["totals"], "replies_undelivered": undelivered}
        for slot, problem in self._transport.links.endpoints.problems().items():
            figures["workers"].setdefault(slot, {})["problem"] = problem
        return figures

    def _try_timeout_s(self, worker_id: WorkerId) -> float:
        """Return the ``try_timeout`` of this worker's pool."""
        worker = self._dispatcher.pools.current(worker_id.slot)
        return (self._dispatcher.limits if worker is None else worker.pool.limits).try_timeout_s

    def _configure(self, config: Config) -> None:
        """Apply the settings outside the core, at the start and after each reload."""
        self._config = config
        self._transport.configure(config)
        self._monitoring.configure(config)

    def _reconfigure(self, config: Config) -> None:
        """Apply the limits and pools of a reloaded configuration. This adds and removes only
        workers at endpoints. For its own workers, the launcher sends separate commands."""
        self._configure(config)
        settings = config.pool_settings()
        self._transport.emit(ev.Reconfigured(config.limits, tuple(settings), settings))
        self._endpoint_slots.configure(config)
        for worker in self._transport.links.open:
            self._changes.remote_restarts.send_order(worker)

    def _on_launcher_gone(self) -> None:
        if not self._dispatcher.drained:
            raise LauncherGone
