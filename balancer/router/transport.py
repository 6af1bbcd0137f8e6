"""The balancer's I/O: turn what arrives on sockets into events, and perform the core's actions.

``Transport`` stands between the core, which touches no socket, and the network. ``poll`` waits for
input and yields events, and ``perform`` carries out the actions that the core returns. The details
are in two parts: the *frontend* has the connections to clients, and the links lead to the workers.

Descriptors stay registered from one poll to the next, and only the ready ones are handled. So an
iteration of the main loop does not get slower with the number of idle workers.

The descriptor of a ZeroMQ socket signals only that something has changed (it is edge-triggered),
and any send or receive may consume that signal (zmq_getsockopt(3), ZMQ_FD). A message could then
wait in the socket while the loop sleeps. A link that may have lost its signal is therefore put into
``links.needs_check``, and is read once more before the loop sleeps.
"""

import math
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter
from typing import Any

import zmq

from balancer.config.cluster import Config
from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.protocol.wire import client_request
from balancer.protocol.wire.trace_context import Trace
from balancer.router.clients.frontend import Frontend
from balancer.router.clients.keyed_endpoints import KeyedEndpoints
from balancer.router.clients.open_requests import once_id_digest
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.outcomes.silence import Silent
from balancer.router.links.all_links import Links
from balancer.router.reports.lost_attempts import LostAttempts
from balancer.router.selector import PrioritySelector
from balancer.system.process.timers import TimerQueue

_REQUEST_ID = attrgetter("request")
_CALLER_ID = attrgetter("header.caller_id")
STALL_S = 0.02
"""How late a timer must be for the balancer to conclude that its own process was paused, for
example by SIGSTOP or on an overloaded machine. It then handles the input that has arrived during
the pause before it fires the timer. Otherwise a worker that replied in time would time out."""
SETTLE_S = 0.02
"""After the balancer's process was paused, it keeps reading until nothing has arrived for this
long. libzmq's I/O thread may have been paused too, and needs time to deliver the workers'
replies."""
SETTLE_MAX_S = 0.04
"""The longest time that the balancer keeps reading after its process was paused, even if input
still arrives. The limit is short because timers that are due, such as deadlines, wait meanwhile."""


NAP_S = 0.004
"""The longest time that the ROUTER is left unread while all workers are busy (see ``_wait``)."""


class Transport:
    """Owns all sockets of the balancer, and is not thread-safe.

    Other parts of the balancer may register their own descriptors in ``selector``, with a callback
    as the data. ``poll`` runs the callback when the descriptor is ready.
    """

    def __init__(
        self,
        limits: Limits,
        boot: str,
        sockets_max: int,
        *,
        cluster_run_id: str = "",
        directory: str = "",
        persist_once_id: Callable[[bytes], bool] = lambda name: True,
        connections_max: int = sys.maxsize,
        on_full: Callable[[int], None] = lambda connections: None,
        log_refusal: Callable[[str], None] = lambda text: None,
        is_ready: Callable[[], bool] = lambda: True,
        has_name: Callable[[str], bool | None] = lambda name: False,
        ends_streams: Callable[[WorkerId, float], bool] = lambda worker, now: False,
        try_timeout_s: Callable[[WorkerId], float] = lambda worker: math.inf,
        silence_scale_s: Callable[[WorkerId, Silent], float] = lambda *_: 0.0,
    ) -> None:
        """Prepare the connections to clients and workers.

        - ``boot`` is the id of this balancer process, with which the name of each request begins.
        - ``sockets_max`` is the most ZeroMQ sockets that can be open at once.
        - ``cluster_run_id`` is the id of this run of the cluster, which clients can ask for.
        - ``persist_once_id`` is called with the hashed id of an at-most-once request, before the
          request goes to a worker. If it returns False, the request is not sent.
        - ``connections_max`` limits the number of clients. Further ones are disconnected, and
          ``on_full`` is called with that limit.
        - ``log_refusal`` gets a line for the log about a client's mistake.
        - ``is_ready`` returns True if clients are to be told that the cluster is ready.
        - ``has_name`` tells whether the cluster serves a name that a client asks about.
        - ``Links`` explains ``directory``, ``ends_streams``, ``try_timeout_s`` and
          ``silence_scale_s``.
        """
        self._boot = boot
        self._persist_once_id = persist_once_id
        # ``links/connection.py`` relies on the order of events that a single I/O thread gives.
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context(io_threads=1)
        self._context.max_sockets = sockets_max
        # The first socket starts libzmq's threads, and aborts the process if the system refuses
        # them. That must happen before the launcher counts this balancer as started.
        self._context.socket(zmq.PAIR).close()
        self._events: list[ev.Event] = []
        """The events that ``emit`` has queued for the next ``poll``, such as those for the
        launcher's commands."""
        self._timers = TimerQueue()
        """The delayed calls of ``after``. The core keeps its own timers."""
        self.selector = PrioritySelector()
        self.frontend = Frontend(
            limits,
            self.selector,
            self.after,
            cluster_run_id,
            connections_max=connections_max,
            on_full=on_full,
            log_refusal=log_refusal,
            request_name=self.request_name,
            boot=boot,
            is_ready=is_ready,
            has_name=has_name,
        )
        self._router = self.frontend.router
        self._close_keyed_endpoints: Callable[[], None] = lambda: None
        self.links = Links(
            self._context,
            limits.max_body_bytes,
            self.selector,
            self.emit,
            self.after,
            self.frontend.open_requests.__contains__,
            ends_streams=ends_streams,
            try_timeout_s=try_timeout_s,
            silence_scale_s=silence_scale_s,
            directory=directory,
        )
        self._lost_attempts: LostAttempts | None = None
        """The source of the trace context that goes with each request. None without ``--otel``."""
        self.read_at = 0.0
        """When ``poll`` last began to look for input. What has arrived later may be unread."""
        self._clients_unread_until = 0.0
        """The time until which the ROUTER may be left unread, if all workers are busy."""
        self._performers: dict[type[act.Action], Callable[[Any], None]] = {
            act.Forward: self._forward,
            act.ForwardBatch: self._forward_batch,
            act.Hedge: lambda action: self._forward(action.forward, is_hedge=True),
            act.Continue: self._ask_next,
            act.CloseStream: self.links.close_stream,
            act.Answer: self.frontend.answer,
            act.Refuse: self.frontend.refuse,
            act.Forget: self.frontend.forget,
            act.Kill: self.links.kill,
            act.Cancel: self.links.cancel,
            act.AskIdle: self.links.ask_idle,
            act.Released: self.links.release,
        }
        """The function that performs each type of action."""

    def bind_for_keys(self, key_path: str, log: Callable[[str], None]) -> None:
        """Listen for encrypted clients, too. Bind the frontend first. See ``KeyedEndpoints``."""
        self._close_keyed_endpoints = KeyedEndpoints(
            self.selector,
            self.after,
            self._router,
            key_path=key_path,
            max_body_bytes=self.frontend.limits.max_body_bytes,
            log=log,
        ).close

    # --- receiving --------------------------------------------------------------------------------

    def emit(self, event: ev.Event) -> None:
        """Queue an event for the next ``poll``."""
        self._events.append(event)

    def poll(self, until: float | None, *, has_no_idle_worker: bool = False) -> Iterator[ev.Event]:
        """Wait for input, at most until the time ``until``, and yield its events one by one. The
        caller must perform the actions that follow from an event before it takes the next event.

        ``has_no_idle_worker`` says that all workers are busy. New requests could then only be
        queued, so they are left unread for a moment, and then read together.

        After the last event, the caller can fire the timers that were due by ``read_at``. If
        ``until`` has been missed by more than STALL_S, the input that has piled up is yielded
        first, for about SETTLE_MAX_S at most. So a worker that replied in time does not count as
        late just because the balancer itself was paused, for example by SIGSTOP or on an overloaded
        machine.
        """
        self.frontend.flush()
        self.read_at = time.monotonic()
        had_unread = self._wait(until, has_no_idle_worker)
        yield from self._read(requests_first=had_unread and self.frontend.has_priorities)
        if until is not None and time.monotonic() > until + STALL_S:
            yield from self._settle()
        while self._timers.next_at <= time.monotonic():
            self._timers.run_next()
        if self._events:
            yield from self._take_emitted()

    def _settle(self) -> Iterator[ev.Event]:
        """Yield the socket events that piled up while the balancer process was suspended, until
        none is left or a time limit is reached."""
        end = time.monotonic() + SETTLE_MAX_S
        while (now := time.monotonic()) < end:
            self.frontend.flush()
            self.read_at = now
            has_more = self._router.look_for_messages() or self._has_more()
            has_input = self.selector.run_callbacks(0.0 if has_more else min(SETTLE_S, end - now))
            # If this wait has ended much too late, the process was paused once more. Start the time
            # limit again.
            if time.monotonic() > end + STALL_S:
                end = time.monotonic() + SETTLE_MAX_S
            elif not has_input and not has_more:
                break
            yield from self._read()

    def _wait(self, until: float | None, has_no_idle_worker: bool) -> bool:
        """Wait until a descriptor is ready or ``until`` is reached, and run the callbacks of the
        ready descriptors. Return True if the ROUTER was left unread on purpose.

        While all workers are busy, a new request could only be queued, so waking up for each
        request would be wasted work. The balancer then waits only for the descriptors of high
        priority, which are all but the ROUTER's. It reads the clients together, at most
        NAP_S after the last read. If some client uses priorities, it reads them at each wake-up.
        """
        left_s = self._clients_unread_until - time.monotonic() if has_no_idle_worker else 0.0
        if left_s <= 0.0:
            self._router.look_for_messages()
            self.selector.run_callbacks(self._poll_timeout_s(until))
            return False
        timeout_s = self._poll_timeout_s(until)
        # Under load this runs in every turn of the loop, and a comparison saves 0.1 µs over min().
        wait_s = left_s if timeout_s is None or left_s < timeout_s else timeout_s
        if (
            not self.selector.run_callbacks(wait_s, urgent_only=True)
            or self.frontend.has_priorities
        ):
            self._router.is_readable = True
        return True

    def _read(self, *, requests_first: bool = False) -> Iterator[ev.Event]:
        """Read the ready sockets and yield their events. Workers' replies come before clients'
        requests, because each reply frees a worker.

        ``requests_first`` reverses that order. It is set if clients use priorities and the
        ROUTER was left unread for a while: an unread request may be more urgent than the queued
        request that the freed worker would get. Only the very first request with a priority can
        still be noticed up to NAP_S late.
        """
        if self._events:
            yield from self._take_emitted()
        if requests_first:
            yield from self._read_requests()
        for link in self.links.take_readable():
            reply = self.links.read_reply(link)
            if reply is not None:
                yield reply
        if self.links.needs_check:
            yield from self.links.check_links()
        if self._router.is_readable and not requests_first:
            # Send the replies to clients first, because reading requests may take a while.
            self.frontend.flush()
            yield from self._read_requests()

    def _read_requests(self) -> list[ev.Event]:
        events = self.frontend.read()
        if events:
            self._clients_unread_until = time.monotonic() + NAP_S
        return events

    def _take_emitted(self) -> list[ev.Event]:
        events = self._events
        self._events = []
        return events

    def _has_more(self) -> bool:
        """Return True if input or events are already waiting, so that polling must not block."""
        return bool(self._router.is_readable or self._events or self.links.needs_check)

    def _poll_timeout_s(self, until: float | None) -> float | None:
        """Return how long polling may block: until ``until`` or the next delayed call, whichever
        comes first. None means without a limit."""
        if self._has_more():
            return 0.0
        wakes_at = self._timers.next_at
        if until is not None and until < wakes_at:
            wakes_at = until
        if wakes_at == math.inf:
            return None
        left_s = wakes_at - time.monotonic()
        return left_s if left_s > 0 else 0.0  # 0.1 µs faster than max()

    # --- performing actions -----------------------------------------------------------------------

    def add_action_listener(self, kind: type[act.Action], callback: Callable[[Any], None]) -> None:
        """Register a callback that is called with each action of this type, such as ``Kill``, after
        the action has been performed."""
        perform = self._performers.get(kind, lambda action: None)

        def perform_and_notify(action: act.Action) -> None:
            perform(action)
            callback(action)

        self._performers[kind] = perform_and_notify

    def perform(self, actions: Iterable[act.Action]) -> None:
        """Carry out the core's decisions, such as to forward a request or to answer a client.

        A request goes to its worker immediately. A worker's result is sent by the next ``poll`` or
        ``flush``, so that the worker gets its next request first. Other actions, such as notices
        for the log, only go to their listeners, if they have any.
        """
        for action in actions:
            perform = self._performers.get(type(action))
            if perform is not None:
                perform(action)

    def configure(self, config: Config) -> None:
        """Apply the settings that a reload can change."""
        self.frontend.limits = config.limits
        self.links.endpoints.configure(config.key)
        self.links.wants_descriptions = bool(config.http and not (config.app or config.on))
        self.links.keep_empty_in(config.pools_keeping_empty())
        self.links.set_headers(
            {one: pool.header or pool.probe for pool in config.pools for one in pool.endpoints}
        )

    def pass_traces(self, lost: LostAttempts) -> None:
        """Turn on OpenTelemetry tracing: from now on, send workers the caller's trace context with
        each request, together with the attempts in ``lost``. Those are attempts that ended without
        a reply, and whose spans another worker is to record. Call this before the first worker is
        connected."""
        self._lost_attempts = lost
        self.links.trace_for_ping = lost.trace_for_ping

    def flush(self) -> None:
        """Send the queued replies to their clients. ``poll`` also does this before it waits."""
        self.frontend.flush()

    def request_name(self, request: int) -> str:
        """Return the name by which logs and workers know a request, such as ``3fa9c1-17``. It
        begins with the id of this balancer process, so a later process does not reuse it."""
        return f"{self._boot}-{request}{self.frontend.recent.name_suffix(request)}"

    def _forward(self, action: act.Forward, is_hedge: bool = False) -> None:
        """Send a request to the worker that the core has chosen.

        The request is sent immediately, because the worker is idle until it arrives. Other work,
        such as passing the worker's previous reply on to its client, can be done while the worker
        runs.
        """
        request = self.frontend.open_requests[action.request]
        header = request.header
        if not header.once or self._may_run_once(action, header):
            # A request's name ends with the id that its caller has given it, but most requests have
            # no such id. Their name is built inline, which saves the two function calls that
            # ``request_name`` would cost.
            name = f"{self._boot}-{action.request}"
            if header.caller_id:
                name = self.request_name(action.request)
            lost = self._lost_attempts
            trace = None if lost is None else lost.trace_for(action.request)
            self.links.forward(action, name, request, trace, is_hedge)

    def _forward_batch(self, action: act.ForwardBatch) -> None:
        """Send several requests to one worker immediately, in one message."""
        ids = [*map(_REQUEST_ID, action.forwards)]
        requests = [*map(self.frontend.open_requests.__getitem__, ids)]
        if any(map(_CALLER_ID, requests)):
            names = [*map(self.request_name, ids)]
        else:
            # No request has an id from its caller. Build the same names as ``request_name`` would,
            # but inline, which saves three function calls for each request.
            boot = self._boot
            names = [f"{boot}-{id}" for id in ids]
        traces: list[Trace | None] = [None] * len(ids)
        if (lost := self._lost_attempts) is not None:
            # With tracing, workers record the spans of attempts that other workers could not
            # record, for example because they died. Send that list only once for each batch, with
            # its first request.
            traces = [lost.trace_for(id, has_room=id == ids[0]) for id in ids]
        self.links.forward_batch(action, names, requests, traces)

    def _ask_next(self, action: act.Continue) -> None:
        """Ask a worker that streams its result for the next chunk."""
        request = action.forward.request
        asked = self.frontend.open_requests.get(request)
        takes_bundles = asked is not None and asked.header.takes_bundles
        bundle_bytes = self.frontend.limits.max_body_bytes if takes_bundles else 0
        self.links.ask_next(action.forward, self.request_name(request), bundle_bytes)

    def _may_run_once(self, action: act.Forward, header: client_request.Header) -> bool:
        """Prepare to send an at-most-once request, and return True if it may be sent now.

        If the request has an id, the launcher must store it first, so that the request does not run
        again after a crash of the balancer. The connection to the worker is checked as well. If the
        worker is already dead, the request then counts as undelivered, and another worker may still
        get it.
        """
        name = once_id_digest(header)
        if name is not None and not self._persist_once_id(name):
            # The launcher could not be given the id to store, so the request is not sent. Emit the
            # reply that a worker gives when a request has expired before its handler was called.
            # The core then knows that the worker is idle and that the handler has not run.
            self.emit(ev.ReplyArrived(action.worker, WorkerReply(Outcome.EXPIRED)))
            return False
        self.links.watch(action.worker)
        return True

    # --- delayed calls and closing ----------------------------------------------------------------

    def after(self, delay_s: float, callback: Callable[[], None]) -> None:
        """Have ``poll`` call ``callback`` once ``delay_s`` has passed."""
        self._timers.add(time.monotonic() + delay_s, callback)

    def close(self) -> None:
        """Close all sockets. Wait at most half a second for the last replies to be sent."""
        self.flush()
        self.links.close()
        self._close_keyed_endpoints()
        self.frontend.close()
        self.selector.close()
        self._context.term()
