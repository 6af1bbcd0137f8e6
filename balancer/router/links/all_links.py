"""Open, poll and close the balancer's connections to all workers, and send them requests.

Each worker process has one link, which all its lanes share.
"""

import math
import selectors
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic

import zmq

from balancer.protocol.vocabulary import Exit, Outcome, RequestId, WorkerId, WorkerReply
from balancer.protocol.wire.client_frames import call_id_in
from balancer.protocol.wire.supervisor_messages import Order
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.trace_context import Trace
from balancer.protocol.wire.zmtp.kill_order import encode_order
from balancer.protocol.wire.zmtp.worker_handshake import examine
from balancer.router.clients.open_requests import ClientRequest
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.outcomes.silence import Silent
from balancer.router.links.endpoint_reconnect import Endpoints
from balancer.router.links.inherited_runs import InheritedRuns
from balancer.router.links.keyed_link import KeyedLink
from balancer.router.links.lane_link import LaneLink
from balancer.router.links.link import Link
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.marked_link import MarkedLink
from balancer.router.links.outages import Outages
from balancer.router.links.remote_exits import RemoteExits
from balancer.router.links.run_record import RunRecord
from balancer.router.links.worker_diagnosis import Diagnosis
from balancer.router.links.worker_heartbeat import allowed_silence_s
from balancer.router.links.worker_socket import Target
from balancer.system.process.descriptor_limit import has_room_for_links

NO_DESCRIPTORS_PAUSE_S = 0.5
"""How long to wait before connecting to a worker again, if the balancer had no file descriptor
left. The pause is shorter than the default of ``revive_grace``, the time that a request waits for a
worker to come back, because descriptors may run out while all workers are being connected."""
EXIT_GRACE_S = 0.05
"""How long a worker's connection may stay open after its process exited, so that its last reply can
be read. If it stays open longer, a child process of the worker still holds it."""
EXIT_TIMEOUT_S = 1.0
"""How long a link that has closed during a request waits for the launcher to report the end of the
process. After that, the loss counts as a kill from outside, and the request may have run."""
KILL_ORDER_ATTEMPTS = 5
KILL_ORDER_PAUSE_S = 1.0
KILL_TIMEOUT_S = KILL_ORDER_ATTEMPTS * KILL_ORDER_PAUSE_S
"""How long the link to a remote worker stays open after the order to kill that worker."""


class Links:
    """The balancer's connections (links) to all workers. Their descriptors are registered in
    ``selector`` with callbacks. Events go to ``emit``; ``after`` schedules a delayed call."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        max_body_bytes: int,
        selector: selectors.BaseSelector,
        emit: Callable[[ev.Event], None],
        after: Callable[[float, Callable[[], None]], None],
        is_open: Callable[[RequestId], bool],
        *,
        ends_streams: Callable[[WorkerId, float], bool],
        try_timeout_s: Callable[[WorkerId], float],
        silence_scale_s: Callable[[WorkerId, Silent], float],
        directory: str,
    ) -> None:
        """Start without any link.

        - ``is_open`` returns True if the client of a request still waits for its answer.
        - ``ends_streams`` returns True if a worker with lanes is being stopped, and the grace
          period for finishing its streamed results is over.
        - ``try_timeout_s`` returns the time limit of one attempt in a worker's pool.
        - ``silence_scale_s`` returns the time limit of a worker's current work, or 0 if it is idle.
          The longer that limit, the longer the worker may be silent before it counts as lost. The
          second argument has the workers that could not take over the work (see ``_silent``).
        - ``directory`` holds the run records (``run_record.py``). If it is empty, there are none.
        """
        self._is_request_open = is_open
        self._ends_streams = ends_streams
        self._try_timeout_s = try_timeout_s
        self._silence_scale_s = silence_scale_s
        self.trace_for_ping: Callable[[], Trace | None] = lambda: None
        """Returns the tracing data to send with a new worker's first ping, if there is any."""
        self.on_awaiting_exit: Callable[[ev.WorkerLost], None] = lambda event: None
        """Called for a lost link whose WorkerLost event waits to learn how the process has
        ended."""
        self.wants_descriptions = False
        """True if workers at endpoints are asked to describe their handlers for the gateway."""
        self.open: dict[WorkerId, Link] = {}
        """The open links, by the id of their worker process."""
        self._leaving: set[Link] = set()
        """The links that the core no longer uses, and that stay open until their workers have
        disconnected (see ``_await_disconnect``). Only their connection events are read, not their
        messages."""
        self.endpoints = Endpoints(self.dial, self._is_linked, selector, emit, after)
        self._directory = directory
        self._inherited = InheritedRuns(directory, emit, after)
        self.endpoints.on_no_listener = self._inherited.note_ended
        self._outages = Outages()
        self._remote_exits = RemoteExits(selector, after)
        self._pools_keeping_empty: set[str] = set()
        self._headers: dict[str, bool] = {}
        self._context = context
        self._max_body_bytes = max_body_bytes
        self._selector = selector
        self._emit = emit
        self._after = after
        self._readable: list[Link] = []
        """The links on whose descriptors a reply may have arrived since ``take_readable``."""
        self.needs_check: dict[Link, None] = {}
        """The links that ``check_links`` must read before the main loop sleeps, because they may
        have events, such as a disconnect, that no descriptor will signal again. The dict serves as
        an ordered set."""

    def keep_empty_in(self, pools: set[str]) -> None:
        """Set the pools in which a result of None or "" is an answer (``--on-empty answer``)."""
        self._pools_keeping_empty = pools
        for link in self.open.values():
            link.keeps_empty = link.pool in pools

    def set_headers(self, headers: dict[str, bool]) -> None:
        """Set for each endpoint whether its pool asks for the header of a request. A worker whose
        address is no longer listed keeps its setting, because it serves until its successor is
        ready."""
        self._headers = headers
        for link in self.open.values():
            if link.target.configured_address in headers:
                link.set_header(headers[link.target.configured_address])

    def set_pool(self, worker: WorkerId, pool: str) -> None:
        """Record the pool of a worker that has connected. Call this before it gets a request."""
        link = self.open.get(worker)
        if link is not None:
            link.pool = pool
            link.keeps_empty = pool in self._pools_keeping_empty

    # --- events -----------------------------------------------------------------------------------

    def take_readable(self) -> list[Link]:
        """Return the worker connections that have become readable since the last call."""
        links = self._readable.copy()
        self._readable.clear()
        return links

    def read_reply(self, link: Link) -> ev.Event | None:
        """Return the reply that has arrived on a worker's connection, or None. Other events, such
        as a disconnect, are left to ``check_links``."""
        # The link may have been closed since its descriptor became readable.
        if self.open.get(link.worker) is not link:
            return None
        event = link.read_reply()
        if event is None:
            self.needs_check[link] = None
        return event

    def check_links(self) -> Iterator[ev.Event]:
        """Read the links in ``needs_check``, and yield their events: a worker has replied,
        connected, become ready or been lost.

        A lost link stays open until just before its WorkerLost event is yielded. If the core gives
        the worker a request before then, the link refuses to send it, and the event reports the
        request as undelivered.
        """
        needs_check = self.needs_check
        self.needs_check = {}
        for link in needs_check:
            if self._is_open(link):
                yield from self._check_link(link)
            elif link in self._leaving and link.loss_cause is not None:
                self._close_leaving(link)

    def _check_link(self, link: Link) -> Iterator[ev.Event]:
        for event in link.read():
            if isinstance(event, ev.WorkerLost):
                is_refused = link.target.secret is not None and not link.is_accepted
                has_successor = is_refused and self.endpoints.try_next_secret(link.worker)
                self._close(link)
                if has_successor:
                    return
            yield event
            if not self._is_open(link):
                # The link is closed: either the worker is lost, or the core has reacted to this
                # event by disconnecting from it.
                return

    def _is_open(self, link: Link) -> bool:
        return self.open.get(link.worker) is link

    # --- requests ---------------------------------------------------------------------------------

    def forward(
        self,
        action: act.Forward,
        name: str,
        request: ClientRequest,
        trace: Trace | None,
        is_hedge: bool,
    ) -> None:
        """Send a client's request to the chosen worker, under the request id ``name``."""
        link = self.open.get(action.worker) or self._link_of_lane(action.worker)
        if link is None:
            self._report_undelivered(action.worker, link)
            return
        task = link.task_for(action, name, request, trace)
        if not link.fitting.takes_all:
            fitted = link.fitting.fit(task)
            if isinstance(fitted, WorkerReply):
                # The worker cannot read this request, so the balancer replies in its place. A hedge
                # is a second copy of a slow request, which the first worker is still running. An
                # error reply would end that request, so a hedge is only reported as not begun.
                reply = WorkerReply(Outcome.EXPIRED) if is_hedge else fitted
                self._emit(ev.ReplyArrived(action.worker, reply))
                return
            task = fitted
        link.runs.note(action.worker.lane, call_id_in(request.envelope), action.remaining_s)
        is_retry = action.attempt > action.declined + 1
        if is_retry and link.target.is_ours and not action.worker.lane:
            is_sent = link.send_after_ping(action, task)
        else:
            is_sent = link.send_request(action, task)
        if is_sent:
            link.attempt = action
        else:
            self._report_undelivered(action.worker, link)

    def forward_batch(
        self,
        action: act.ForwardBatch,
        names: Sequence[str],
        requests: Sequence[ClientRequest],
        traces: Sequence[Trace | None],
    ) -> None:
        """Send several requests to one worker in one message."""
        link, attempts = self.open.get(action.worker), action.forwards
        if link is None:
            is_sent = False
        else:
            calls = [call_id_in(request.envelope) for request in requests]
            link.runs.note_batch(calls, max([attempt.remaining_s for attempt in attempts]))
            # The lengths are equal, and ``strict`` would cost 0.1 µs for each message.
            tasks = [*map(link.task_for, attempts, names, requests, traces)]  # noqa: B912
            is_sent = self._send_fitted(link, attempts, tasks)
        if not is_sent:
            self._report_undelivered(action.worker, link)

    def _send_fitted(
        self, link: Link, attempts: Sequence[act.Forward], tasks: Sequence[Task]
    ) -> bool:
        """Convert the requests of a batch to a form that this worker reads, and send them. Leave
        out those that have no such form: the balancer replies to them in the worker's place. Return
        False if the batch was certainly not delivered."""
        if link.fitting.takes_all:
            return link.send_batch(tasks)
        fitted = [*map(link.fitting.fit, tasks)]
        rest = [one for one in fitted if isinstance(one, Task)]
        refusals = [None if isinstance(one, Task) else one for one in fitted]
        if not rest:
            self._emit(ev.BatchReplied(link.worker, tuple(filter(None, refusals))))
            return True
        link.refusals = refusals if any(refusals) else ()
        if len(rest) > 1:
            return link.send_batch(rest)
        return link.send_request(attempts[refusals.index(None)], rest[0])

    def ask_next(self, action: act.Forward, name: str, bundle_bytes: int) -> None:
        """Ask a worker that streams its result for the next chunk."""
        link = self.open.get(action.worker) or self._link_of_lane(action.worker)
        if link is None or not link.ask_next(name, action, bundle_bytes):
            self._report_undelivered(action.worker, link)

    def close_stream(self, action: act.CloseStream) -> None:
        """Tell a worker to end its open stream."""
        link = self.open.get(action.worker) or self._link_of_lane(action.worker)
        if link is None or not link.close_stream(action):
            self._report_undelivered(action.worker, link)

    def ask_idle(self, action: act.AskIdle) -> None:
        """Ask an idle worker whether it has background work, such as running threads. The event
        IdleAnswered follows, or WorkerLost."""
        link = self.open.get(action.worker)
        if link is None or not link.ask_idle():
            self._report_undelivered(action.worker, link)
        else:
            # A link with lanes must be read after each send, which may have consumed the signal
            # that a reply has arrived.
            self.needs_check[link] = None

    def cancel(self, action: act.Cancel) -> None:
        """Tell a worker to cancel the request in one of its lanes."""
        link = self._link_of_lane(action.worker)
        if link is not None:
            link.cancel(action)

    def _link_of_lane(self, lane: WorkerId) -> LaneLink | None:
        """Return the link to the worker process that has this lane, or None.

        The caller is about to send on the link, which may consume the signal that a reply has
        arrived in another lane. So the link is also put into ``needs_check``.
        """
        link = self.open.get(WorkerId(lane.slot, lane.incarnation))
        if not isinstance(link, LaneLink):
            return None
        self.needs_check[link] = None
        return link

    def _report_undelivered(self, worker: WorkerId, link: Link | None) -> None:
        """Emit the event that a request certainly did not reach its worker. ``link`` is None if
        there is no connection to the worker."""
        cause = link.loss_cause if link is not None else None
        exact_causes = (LossCause.KEY_REMOVED, LossCause.ASKED_FOR_REPLACEMENT, LossCause.STOPPED)
        if cause is None or cause not in exact_causes:
            cause = LossCause.ALREADY_DISCONNECTED
        if worker.lane:
            process = WorkerId(worker.slot, worker.incarnation)
            self._emit(ev.WorkerLost(process, cause, undelivered_lanes=(worker.lane,)))
        else:
            self._emit(ev.WorkerLost(worker, cause, undelivered=True))
        if link is not None:
            self.needs_check[link] = None

    def watch(self, worker: WorkerId) -> None:
        """Check a worker's connection before a request is sent to it. If the worker is already
        dead, the request then counts as undelivered, and not as one that may have run."""
        link = self.open.get(worker) or self._link_of_lane(worker)
        if link is not None:
            link.watch()

    # --- opening ----------------------------------------------------------------------------------

    def dial(self, target: Target) -> None:
        """Connect to a worker. The events WorkerConnected and WorkerReady follow, or WorkerLost."""
        link = None
        if not target.is_ours or has_room_for_links(len(self.open) + 1, not target.has_lanes):
            with suppress(zmq.ZMQError):
                link = self._new_link(target)
        if link is None:
            # No descriptors are left. Try again later, because others may disconnect.
            self._after(NO_DESCRIPTORS_PAUSE_S, lambda: self.dial(target))
            return
        if target.configured_address:
            link.set_header(self._headers.get(target.configured_address, False))
        link.is_open = self._is_request_open
        link.ends_streams = self._ends_streams
        link.trace_for_ping = self.trace_for_ping
        link.wants_descriptions = self.wants_descriptions and not target.is_ours
        if target.must_ping:  # only a ping could tell the next balancer that a run has ended
            link.runs = RunRecord(self._directory, target.address, target.is_ours)
            link.on_earlier_runs = partial(self._inherited.note_ended, target.address)
        self.open[link.worker] = link
        monitor, replies = link.filenos()
        self._selector.register(replies, selectors.EVENT_READ, partial(self._readable.append, link))
        self._selector.register(monitor, selectors.EVENT_READ, lambda: self._on_monitor_event(link))
        link.on_awaiting_exit = partial(self._await_exit, link)
        link.on_answer = partial(self._remote_exits.add_place, link.worker.slot)
        if link.counts_bytes:
            allowed_s = partial(self._allowed_silence_s, link.worker)
            link.watch_silence(self._after, self._on_monitor_event, allowed_s)
        if isinstance(link, LaneLink):
            try_timeout_s = partial(self._try_timeout_s, link.worker)
            link.watch_loop(self._after, self._on_monitor_event, try_timeout_s)
        self.needs_check[link] = None

    def _allowed_silence_s(self, worker: WorkerId, silent_s: float) -> float:
        """Record that a worker has been silent for ``silent_s``, and return how long it may stay
        silent before it counts as lost."""
        now = monotonic()
        self._outages.record(worker.slot, silent_s, now)
        if silent_s < (least_s := allowed_silence_s(0.0)):
            # Every worker may be silent for this long. Returning early avoids ``_silent``, which
            # scans all links, in the periodic check of each healthy link.
            return least_s
        return allowed_silence_s(self._silence_scale_s(worker, self._silent(silent_s, now)))

    def _silent(self, judged_silent_s: float, now: float) -> Silent:
        """Return the workers that do not count as a failover target for the requests of a worker
        that has been silent for ``judged_silent_s``.

        A silent worker is given up sooner if its requests could go to another worker. Two kinds of
        workers do not count for that: those that are silent themselves, and those that have only
        just returned from a network outage, since the silent worker may be about to return too.
        Each worker maps to a time, and is ruled out only for requests whose deadline is later than
        that time.
        """
        deadlines = {
            worker: -math.inf
            if link.has_missed_heartbeat
            else self._outages.spared_deadline(worker.slot, judged_silent_s, now)
            for worker, link in self.open.items()
        }
        return {worker: after for worker, after in deadlines.items() if after is not None}

    def _new_link(self, target: Target) -> Link:
        if target.has_lanes:
            key = None if target.secret is None else self.endpoints.key
            return LaneLink(self._context, target, self._max_body_bytes, key)
        if target.secret is not None:
            assert self.endpoints.key is not None
            return KeyedLink(self._context, target, self._max_body_bytes, self.endpoints.key)
        if target.mark_path:
            # A worker that has started on a full disk has no mark, and serves without it.
            with suppress(OSError, ValueError):
                return MarkedLink(self._context, target, self._max_body_bytes)
        return Link(self._context, target, self._max_body_bytes)

    def _on_monitor_event(self, link: Link) -> None:
        """Read a worker socket's connection events now, so that a dead worker gets no request."""
        link.watch()
        self.needs_check[link] = None

    def _is_linked(self, address: str) -> bool:
        return any(link.target.address == address for link in self.open.values())

    # --- closing ----------------------------------------------------------------------------------

    def record_over_memory(self, worker: WorkerId) -> None:
        """Record that the launcher is about to kill this worker because it has passed its memory
        limit, so that the loss of its connection is reported with that cause."""
        link = self.open.get(worker)
        if link is not None:
            link.is_over_memory = True

    def record_exit(self, worker: WorkerId, exit: Exit, is_crash: bool) -> None:
        """Record that a local worker's process has exited. If its connection is still open after
        EXIT_GRACE_S, treat the connection as lost."""

        def give_up() -> None:
            if link := self.open.get(worker):
                link.outlives_process = True
                self.needs_check[link] = None

        if link := self.open.get(worker):
            self._end_wait_for_exit(link, exit, is_crash)
            self._after(EXIT_GRACE_S, give_up)
            # The launcher's next message may remove the slot, so the core must hear of this first.
            for event in self._check_link(link):
                self._emit(event)

    def _await_exit(self, link: Link, event: ev.WorkerLost) -> None:
        """Find out how the process of a lost link has ended, for a limited time."""
        self.on_awaiting_exit(event)
        if link.target.is_ours:
            self._after(EXIT_TIMEOUT_S, partial(self._end_wait_for_exit, link, None, False))
        else:
            self._remote_exits.ask(link.target, partial(self._end_wait_for_exit, link))

    def _end_wait_for_exit(self, link: Link, exit: Exit | None, is_crash: bool) -> None:
        if link.may_await_exit:
            link.exit, link.is_crash, link.may_await_exit = exit, is_crash, False
            self.needs_check[link] = None

    def kill(self, action: act.Kill) -> None:
        """Order the supervisor of a remote worker to kill it. Do nothing for a worker without such
        a supervisor: the launcher kills its own workers.

        The link stays open, because its loss or a last reply shows that the run has ended. If
        neither has come after the last order, the link is closed, and the run may still go on.
        """
        link = self.open.get(action.worker)
        if link is not None and link.target.kill_token:
            link.is_given_up = True
            order = encode_order(link.target.kill_token, may_unwind=action.may_unwind)
            self._order_kill(link.target.address, order, KILL_ORDER_ATTEMPTS)
            self._after(KILL_TIMEOUT_S, partial(self._give_up, link))

    def _give_up(self, link: Link) -> None:
        if self._is_open(link):
            self._close(link)
            self._emit(ev.WorkerLost(link.worker, LossCause.GIVEN_UP, is_silent=True))

    def _order_kill(self, address: str, order: bytes, attempts_left: int) -> None:
        """Order the supervisor at ``address`` to kill its worker. The order goes over a new, short
        connection, and is repeated if that connection fails."""

        def on_result(result: object) -> None:
            if isinstance(result, str) and attempts_left > 1:
                self._after(
                    KILL_ORDER_PAUSE_S, lambda: self._order_kill(address, order, attempts_left - 1)
                )

        Diagnosis(self._selector, self._after, on_result, examine(True, order)).start(address)

    def release(self, action: act.Released) -> None:
        """Close the connection to a worker that will get no further request. A remote worker that
        is to be restarted gets the order to restart instead, and closes the connection itself."""
        link = self.open.get(action.worker)
        if link is not None and link.restarts_at_release:
            link.send_order(Order(must_restart=True))
            self.needs_check[link] = None
        elif isinstance(link, LaneLink) and link.target.is_ours:
            self._await_disconnect(link)
        elif link is not None:
            self._close(link)

    def _await_disconnect(self, link: LaneLink) -> None:
        """Stop using a link, but leave its socket open until the worker has disconnected.

        The launcher is about to stop the worker, which then sends a last notice and disconnects.
        If both reach a socket that is being closed, and a heartbeat is due, libzmq 4.3.5 aborts the
        process with "Assertion failed: !_io_error".
        """
        del self.open[link.worker]
        _, replies = link.filenos()
        self._selector.unregister(replies)
        self._leaving.add(link)
        self.needs_check[link] = None

    def _close_leaving(self, link: Link) -> None:
        self._leaving.remove(link)
        monitor, _ = link.filenos()
        self._selector.unregister(monitor)
        link.close()

    def _close(self, link: Link) -> None:
        del self.open[link.worker]
        for descriptor in link.filenos():
            self._selector.unregister(descriptor)
        link.close()
        self.endpoints.on_link_closed(link.worker)

    def close(self) -> None:
        """Close the connections to all workers without waiting."""
        self.endpoints.clear()
        for link in list(self.open.values()):
            self._close(link)
        for link in list(self._leaving):
            self._close_leaving(link)
