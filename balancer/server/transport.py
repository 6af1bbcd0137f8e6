"""Poll the balancer's sockets, turn input into events, and send what the scheduler decides.

The cost of a turn does not grow with the number of idle workers, because descriptors are registered
once and only ready ones are handled. The descriptor of a ZeroMQ socket is edge-triggered, and any
send or receive may consume the edge (zmq_getsockopt(3), ZMQ_FD). Every socket that was used is
therefore checked once more before the loop sleeps.
"""

import math
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter
from typing import Any

import zmq

from balancer.core.default_limits import Limits
from balancer.core.events import (
    Action,
    Answer,
    AskIdle,
    Cancel,
    CloseStream,
    Continue,
    Event,
    Forget,
    Forward,
    ForwardBatch,
    Hedge,
    Kill,
    Outcome,
    Refuse,
    Released,
    ReplyArrived,
    WorkerReply,
)
from balancer.process.timers import TimerQueue
from balancer.server.clients.frontend import Frontend
from balancer.server.clients.open_requests import once_id_digest
from balancer.server.links.all_links import Links
from balancer.server.reports.lost_attempts import LostAttempts
from balancer.server.selector import PrioritySelector
from balancer.wire import client_request
from balancer.wire.size_limits import ROUTE_CHARACTERS_MAX

_CALLER_ID = attrgetter("caller_id")
STALL_S = 0.02
"""If a timer fires later than this, the balancer itself was paused. Input that arrived meanwhile is
handled before the timer."""
SETTLE_S = 0.02
"""After such a pause, wait until nothing has arrived for this long, because libzmq's thread may
have been paused too."""
SETTLE_MAX_S = 0.04
"""Longest wait after a pause, even if more input arrives. Due timers wait for it, and the
guarantees allow 50 ms."""


NAP_S = 0.004
"""Longest time that client sockets are left unread while new requests could only be queued. A large
request arrives in many chunks. Requests of other clients may delay each chunk until the next
reply."""


class Transport:
    """Owns all sockets of the balancer. Others may register a descriptor in ``selector``, with a
    callback as its data. Not thread-safe."""

    def __init__(
        self,
        limits: Limits,
        boot: str,
        sockets_max: int,
        *,
        cluster_run_id: str = "",
        persist_once_id: Callable[[bytes], bool] = lambda name: True,
        connections_max: int = sys.maxsize,
        on_full: Callable[[int], None] = lambda connections: None,
        log_refusal: Callable[[str], None] = lambda text: None,
    ) -> None:
        """Create the balancer's sockets. ``persist_once_id`` gets the hashed id of an at-most-once
        request first; if it returns False, the request is not sent. Above ``connections_max``, new
        clients wait until another disconnects, and ``on_full`` is called with the number of
        connections. ``log_refusal`` gets a line about a client that was disconnected."""
        self._boot = boot
        self._persist_once_id = persist_once_id
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context(io_threads=1)
        self._context.max_sockets = sockets_max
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
        )
        self._clients = self.frontend.connections
        self.links = Links(
            self._context,
            limits.max_body_bytes,
            self.selector,
            self.emit,
            self.after,
            self.frontend.open_requests.__contains__,
        )
        self._lost: LostAttempts | None = None
        self._events: list[Event] = []
        """Events that did not arrive on a client's or a worker's socket."""
        self._unread_until = 0.0
        self._timers = TimerQueue()
        self._performers: dict[type[Action], Callable[[Any], None]] = {
            Forward: self._forward,
            ForwardBatch: self._forward_batch,
            Hedge: lambda action: self._forward(action.forward),
            Continue: self._ask_next,
            CloseStream: self.links.close_stream,
            Answer: self.frontend.answer,
            Refuse: self.frontend.refuse,
            Forget: self.frontend.forget,
            Kill: self.links.kill,
            Cancel: self.links.cancel,
            AskIdle: self.links.ask_idle,
            Released: self.links.release,
        }

    # --- receiving --------------------------------------------------------------------------------

    def emit(self, event: Event) -> None:
        """Queue an event for the next ``poll``."""
        self._events.append(event)

    def poll(self, until: float | None, *, has_no_idle_worker: bool = False) -> Iterator[Event]:
        """Wait for events, at most until ``until``, and return them one by one. Perform the actions
        that follow from each before you take the next. With ``has_no_idle_worker``, new requests
        could only be queued, so client sockets are left unread for a while and then read together.

        After the last event, everything that arrived before ``until`` has been handled. The caller
        can then fire its timers: a worker that replied in time does not count as late because the
        balancer was paused (SIGSTOP, a loaded machine).
        """
        self.frontend.flush()
        had_unread = self._wait(until, has_no_idle_worker)
        yield from self._read(requests_first=had_unread and self.frontend.has_priorities)
        if until is not None and time.monotonic() > until + STALL_S:
            yield from self._settle()
        while self._timers.next_at <= time.monotonic():
            self._timers.run_next()
        if self._events:
            yield from self._take_emitted()

    def _settle(self) -> Iterator[Event]:
        """Yield the socket events that piled up while the balancer process was suspended, until
        none is left or a time limit is reached."""
        end = time.monotonic() + SETTLE_MAX_S
        while (now := time.monotonic()) < end:
            self.frontend.flush()
            has_more = self._has_more()
            has_input = self.selector.run_callbacks(0.0 if has_more else min(SETTLE_S, end - now))
            if time.monotonic() > end + STALL_S:  # paused again
                end = time.monotonic() + SETTLE_MAX_S
            elif not has_input and not has_more:
                break
            yield from self._read()

    def _wait(self, until: float | None, has_no_idle_worker: bool) -> bool:
        """Wait until a descriptor is ready or ``until`` is reached, and run the callbacks of those
        that are ready. Return True if client sockets were left unread on purpose.

        While all workers are busy, a new request could only be queued. Client sockets are therefore
        read together, at most NAP_S after the last read, which costs less than one wake-up per
        request. If a worker replies in the first half of that time, the client sockets are not even
        polled, unless a client uses priorities or has sent only part of a handshake or of a large
        request. Not polling them saves more than a tenth of this process's time at 64 open
        requests.
        """
        timeout_s = self._poll_timeout_s(until)
        left_s = self._unread_until - time.monotonic() if has_no_idle_worker else 0.0
        wait_s = left_s if timeout_s is None or left_s < timeout_s else timeout_s
        if wait_s <= 0:
            self.selector.run_callbacks(timeout_s)
            return False
        if left_s <= NAP_S / 2 or self.frontend.has_priorities or self._clients.incomplete:
            self.selector.wait_high_priority(wait_s)
        elif self.selector.run_callbacks(wait_s, urgent_only=True):
            return True
        self.selector.run_callbacks(self._poll_timeout_s(until))
        return True

    def _read(self, *, requests_first: bool = False) -> Iterator[Event]:
        """Read the ready sockets and yield their events. Replies come first, because they free
        workers.

        With ``requests_first`` the order is reversed: requests were left unread for a while, and
        one of them may have a higher priority than the request the worker would get next. The first
        prioritized request ever seen, and a client's disconnect, may be noticed up to NAP_S late.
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
        if self._clients.readable and not requests_first:
            self.frontend.flush()  # send replies before reading requests, which may take a while
            yield from self._read_requests()

    def _read_requests(self) -> list[Event]:
        events = self.frontend.read()
        if events:
            # A chunk of a large request does not start a new pause, or each chunk would cost one.
            self._unread_until = time.monotonic() + NAP_S
        return events

    def _take_emitted(self) -> list[Event]:
        events = self._events
        self._events = []
        return events

    def _has_more(self) -> bool:
        """Return True if input or events are already waiting, so that polling must not block."""
        return bool(self._clients.readable or self._events or self.links.needs_check)

    def _poll_timeout_s(self, until: float | None) -> float | None:
        if self._has_more():
            return 0.0
        wakes_at = self._timers.next_at
        if until is not None and until < wakes_at:
            wakes_at = until
        if wakes_at == math.inf:
            return None
        left_s = wakes_at - time.monotonic()
        return left_s if left_s > 0 else 0.0  # as in ``_wait``, faster than max()

    # --- performing actions -----------------------------------------------------------------------

    def add_action_listener(self, kind: type[Action], callback: Callable[[Any], None]) -> None:
        """Register a callback to run after each action of this type, such as an answer."""
        perform = self._performers.get(kind, lambda action: None)

        def perform_and_notify(action: Action) -> None:
            perform(action)
            callback(action)

        self._performers[kind] = perform_and_notify

    def perform(self, actions: Iterable[Action]) -> None:
        """Carry out the scheduling core's decisions, such as to forward or answer a request.
        Replies are sent by the next ``poll`` or ``flush``, so that several to one client can share
        a write. Actions that only report something are ignored here."""
        performer = self._performers.get
        for action in actions:
            perform = performer(type(action))
            if perform is not None:
                perform(action)

    def pass_traces(self, lost: LostAttempts) -> None:
        """Give workers the traces of their requests, and the lost attempts. Call it first."""
        self._lost = lost
        self.links.trace_for_ping = lost.trace_for_ping

    def flush(self) -> None:
        """Send the replies queued since the last call. ``poll`` does this, too."""
        self.frontend.flush()

    def request_name(self, request: int) -> str:
        """Return the request's id in logs and for workers. It is unique across balancer
        processes."""
        return f"{self._boot}-{request}{self.frontend.recent.name_suffix(request)}"

    def _forward(self, action: Forward) -> None:
        """Send a request to its worker immediately. The worker is idle until the request arrives,
        so everything else that follows from its last reply is done later."""
        _, _, header, payload = self.frontend.open_requests[action.request]
        if not header.once or self._may_run_once(action, header, len(payload)):
            name = f"{self._boot}-{action.request}"  # an inlined ``request_name``
            if header.caller_id:
                name = self.request_name(action.request)
            route = header.route
            if route is not None and len(route) > ROUTE_CHARACTERS_MAX:
                route = None
            trace = None if self._lost is None else self._lost.trace_for(action.request, route)
            self.links.forward(action, name, payload, route, trace)

    def _forward_batch(self, action: ForwardBatch) -> None:
        """Send several requests to one worker immediately, in one message."""
        boot = self._boot
        open_requests = self.frontend.open_requests
        names = [f"{boot}-{one.request}" for one in action.forwards]  # as in ``_forward``
        kept = [open_requests[one.request] for one in action.forwards]
        _, _, headers, payloads = zip(*kept, strict=True)
        if any(map(_CALLER_ID, headers)):
            names = [self.request_name(one.request) for one in action.forwards]
        routes = [header.route for header in headers]
        has_routes = any(routes)
        if has_routes:
            routes = [one if one and len(one) <= ROUTE_CHARACTERS_MAX else None for one in routes]
        traces = () if self._lost is None else self._lost.traces_for(action.forwards, routes)
        self.links.forward_batch(action, names, payloads, routes if has_routes else (), traces)

    def _ask_next(self, action: Continue) -> None:
        self.links.ask_next(action.forward, self.request_name(action.forward.request))

    def _may_run_once(
        self, action: Forward, header: client_request.Header, size_bytes: int
    ) -> bool:
        """Return True if an at-most-once request may be sent now. The launcher must store its id
        first. Also check the worker's connection: if the worker is known to be dead, the request
        counts as undelivered and another worker may get it."""
        name = once_id_digest(header)
        if name is not None and not self._persist_once_id(name):
            # Report the request as expired before it began: the worker is idle and no code has run.
            self.emit(ReplyArrived(action.worker, WorkerReply(Outcome.EXPIRED)))
            return False
        self.links.watch(action.worker, size_bytes)
        return True

    # --- delayed calls and closing ----------------------------------------------------------------

    def after(self, delay_s: float, what: Callable[[], None]) -> None:
        self._timers.add(time.monotonic() + delay_s, what)

    def close(self) -> None:
        """Close all sockets. Replies in transit get half a second; nothing else is waited for."""
        self.flush()
        self.links.close()
        self.frontend.close()
        self.selector.close()
        self._context.term()
