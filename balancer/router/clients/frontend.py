"""The balancer's side towards clients: messages become events, and actions become replies.

The core decides what happens to a request, but sees neither its payload nor its socket. The
frontend keeps both in ``open_requests`` until the request has ended::

    a client's message --read--> open_requests, and a RequestArrived for the core

    the core's Answer  --answer--> the worker's result is the reply
    the core's Refuse  --refuse--> an error, such as a 503, is the reply
    the core's Forget  --forget--> no reply, because nobody waits for one

Each request ends in exactly one of these three ways. ``Transport`` calls all these methods. It also
takes the payload from ``open_requests`` whenever the core forwards the request to a worker.

``router.py`` owns the ROUTER socket, and calls ``_on_message`` here. ``control_messages.py``
handles greetings, cancellations and the messages of streams.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from typing import Any, cast

from balancer.protocol.default_limits import Limits
from balancer.protocol.net.delivery import Delivery
from balancer.protocol.vocabulary import CHUNK_STATUS, RequestId
from balancer.protocol.wire import client_request
from balancer.protocol.wire.client_frames import call_id_in, envelope_of
from balancer.protocol.wire.encoding import LARGE_BYTES, Blob
from balancer.protocol.wire.request_names import number_in
from balancer.router.clients import reply_encoding
from balancer.router.clients.connected_client import ConnectedClient
from balancer.router.clients.control_messages import ControlMessages
from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.clients.graceful_close import deliver_replies
from balancer.router.clients.open_requests import ClientRequest, once_id_digest
from balancer.router.clients.recent_requests import RecentRequests
from balancer.router.clients.refusal_log import RefusalLog
from balancer.router.clients.router import Router
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.selector import PrioritySelector

_USUAL_PRIORITY = client_request.NO_HEADER.priority


class Frontend:
    """Reads clients' requests, keeps them while they are open, and sends their replies. It needs no
    limit of its own for the open requests, because the core refuses those that exceed its
    limits."""

    def __init__(
        self,
        limits: Limits,
        selector: PrioritySelector,
        after: Callable[[float, Callable[[], None]], None],
        cluster_run_id: str = "",
        *,
        connections_max: int = sys.maxsize,
        on_full: Callable[[int], None] = lambda _: None,
        log_refusal: Callable[[str], None] = lambda _: None,
        request_name: Callable[[int], str] = lambda _: "",
        boot: str = "",
        is_ready: Callable[[], bool] = lambda: True,
        has_name: Callable[[str], bool | None] = lambda name: False,
    ) -> None:
        """Prepare to accept clients; ``bind`` starts that.

        ``cluster_run_id`` and the results of ``is_ready`` and ``has_name`` are sent in the answer
        to a client's greeting. ``log_refusal`` gets a line for the log about a client's mistake.
        ``request_name`` returns the name of a request in the log, which error replies include. Each
        such name begins with ``boot``, the id of this balancer process. ``Router`` explains
        the other arguments.
        """
        self._boot = boot
        self._request_name = request_name
        self.limits = limits
        """The limits in effect. A reload replaces them."""
        self.open_requests: dict[RequestId, ClientRequest] = {}
        """Requests that are not answered yet, each with its client and payload."""
        self.has_priorities = False
        """True once any client has sent an ordinary request with a priority other than the default.
        From then on, ``Transport`` reads the requests that wait in the ROUTER before it gives a
        worker that has become idle its next request, because an unread request may be more
        urgent."""
        self._request_ids = cast("Iterator[RequestId]", count(1))

        self.replies_undelivered = 0
        """Number of replies that could not be delivered to their client."""

        # These two lists collect what the current ``read`` finds. New requests have a list of their
        # own, because several become one event.
        self._events: list[ev.Event] = []
        self._arrivals: list[ev.RequestArrived] = []

        self._answers: deque[act.Answer] = deque()
        """The workers' results that are not encoded yet. The next ``flush`` encodes and sends
        them."""
        self.answer: Callable[[act.Answer], None] = self._answers.append
        """Ends a request with a worker's result. The result is only queued, so that the worker gets
        its next request first. A method would add a call to every request."""

        self.recent = RecentRequests(self.open_requests)
        self.failed = FailedRequests(self.open_requests, request_name)
        self.control = ControlMessages(cluster_run_id, self.open_requests, boot, is_ready, has_name)
        self._refusal_log = RefusalLog(log_refusal)
        self.router: Router = Router(
            selector,
            after,
            max_body_bytes=limits.max_body_bytes,
            connections_max=connections_max,
            on_full=on_full,
            on_message=self._on_message,
            on_name=self._refusal_log.log_identity,
            waiting_clients=lambda: (request.client for request in self.open_requests.values()),
        )

    def bind(self, address: str, ipc_mode: int = 0o600, option: str = "--bind") -> None:
        """Listen for clients. The arguments and errors are those of ``Listener``."""
        self.router.bind(address, ipc_mode, option)

    @property
    def address(self) -> str:
        """The bound address, with the actual port if the port was a wildcard."""
        return self.router.address

    def deliver(self, serve: Callable[[float], bool]) -> list[Delivery]:
        """At shutdown, wait for clients to receive their last replies: see ``deliver_replies``."""
        self.flush()
        return deliver_replies(self.router.clients.values(), serve)

    def close(self) -> None:
        """Close the socket. If every request has had its reply, first send the goodbye to each
        client that has asked for it, which says that its unanswered requests have not run."""
        self.flush()
        for client in () if self.open_requests else [*self.router.clients.values()]:
            if client.goodbye is not None and not client.has_missed_reply:
                self.router.send(client, *client.goodbye)
        self.router.close()

    # --- from messages to events ------------------------------------------------------------------

    def read(self) -> list[ev.Event]:
        """Read a limited number of client messages, and return them as events for the core. A
        client's departure comes last, after the requests that it has sent."""
        gone = self.router.read()
        self._group_arrivals()
        events = self._events
        self._events = []
        for client in gone:
            events.append(ev.ClientGone(client.id))
        return events

    def _on_message(self, client: ConnectedClient, frames: list[Any]) -> None:
        """Decode a client's message. Keep an ordinary request in ``open_requests``, and add it to
        the arrivals for the core. Control messages and invalid messages are passed to other
        methods."""
        envelope = envelope_of(frames)
        decoded = client_request.decode_request(frames)
        if isinstance(decoded, client_request.Unreadable):
            self._on_unreadable(client, envelope, decoded)
            return
        request = next(self._request_ids)
        header, payload = decoded
        if header.caller_id or header.begins_stream:
            self.recent.keep(request, header.caller_id, payload)
        # This runs for every request, and takes half the time of ClientRequest(…), whose
        # constructor is Python code.
        kept = tuple.__new__(ClientRequest, (client, envelope, header, payload))
        # The header field ``hello`` marks every message that is meant for the balancer itself: not
        # only greetings, but also cancellations and the messages of streams.
        if header.hello:
            self._on_control_message(request, kept, frames)
            return
        self.open_requests[request] = kept
        if header.priority != _USUAL_PRIORITY:
            self.has_priorities = True
        # The arguments are positional, because keywords would double the cost of this call, which
        # is made for every request. ``test_each_key_of_a_header_reaches_its_field`` checks their
        # order.
        arrival = ev.RequestArrived(
            request,
            client.id,
            len(payload),
            header.timeout_s,
            header.try_timeout_s,
            header.once,
            header.priority,
            once_id_digest(header) if header.once else None,
            header.route,
            header.item_of or (frames[0] if envelope else b""),
            header.key,
            header.exclusive,
            None if header.outer is None else number_in(header.outer, self._boot),
            None,
            header.item_of is not None,
            header.module,
            header.only_lengthens,
            call_id_in(envelope),
            header.resent,
        )
        self._arrivals.append(arrival)

    def _on_control_message(
        self, request: RequestId, message: ClientRequest, frames: Sequence[Blob]
    ) -> None:
        """Handle a greeting, a cancellation or a message about a stream."""
        event, reply = self.control.handle(request, message, frames, self.limits)
        if reply is not None:
            self._send(message, reply)
        if type(event) is ev.RequestArrived:
            self._arrivals.append(event)
        elif event is not None:
            self._events.append(event)
        elif self.control.events:
            # The control message has produced events, such as a cancellation. The core must get
            # them after the requests that arrived earlier, and before those that arrive later. A
            # cancellation may be for a request that has just arrived, and later requests may need
            # the room that it frees in the queue.
            self._group_arrivals()
            self._events.extend(self.control.events)
            self.control.events.clear()

    def _on_unreadable(
        self, client: ConnectedClient, envelope: list[bytes], message: client_request.Unreadable
    ) -> None:
        """Keep an invalid message as a request, so that the core refuses it."""
        if message is client_request.INTRODUCTION:
            # A socket with ZMQ_PROBE_ROUTER sends this empty message when it connects, and expects
            # no reply.
            return
        request = next(self._request_ids)
        if sum(map(len, envelope)) > LARGE_BYTES:
            envelope = []  # these frames are data, which the error must not repeat
        header = client_request.Header(id=message.id)
        self.open_requests[request] = ClientRequest(client, envelope, header, b"")
        self._events.append(ev.RequestUnreadable(request, client.id, message.error))

    def _group_arrivals(self) -> None:
        """Make one event of the arrivals so far, so that the core schedules them together."""
        arrivals = self._arrivals
        if len(arrivals) > 1:
            self._events.append(ev.RequestsArrived(tuple(arrivals)))
        elif arrivals:
            self._events.append(arrivals[0])
        arrivals.clear()

    # --- from actions to replies ------------------------------------------------------------------

    def refuse(self, action: act.Refuse) -> None:
        """End a request with an error reply."""
        request = self.open_requests.pop(action.request)
        if action.tried:
            self.failed.hold(action.request, request)
        client, envelope, header, _ = request
        name = self._name_for(action.request, header)
        body = reply_encoding.encode_refusal(action, header.id, name)
        if not self.router.send(client, envelope, body):
            error = reply_encoding.encode_unread(
                "", action.attempts, header.id, may_have_run=action.may_have_run
            )
            self._send(request, error)

    def forget(self, action: act.Forget) -> None:
        """End a request without a reply."""
        request = self.open_requests.pop(action.request)
        if action.unfinished:
            self.failed.hold(action.request, request)

    def flush(self) -> None:
        """Send the results that workers have given since the last call."""
        # Take the results out one by one, so that each is freed as soon as it is encoded. Results
        # may be large.
        while self._answers:
            action = self._answers.popleft()
            request = self.open_requests.pop(action.request)
            client, envelope, header, _ = request
            slot = action.worker.slot
            # An error reply includes the request's name, so that the user can find the request in
            # the log. So does the first chunk of a stream, whose status is not 200 either. The
            # client needs the name from there, because an error later in the stream does not
            # include it.
            name = "" if action.reply.status == 200 else self._name_for(action.request, header)
            if name and action.reply.status == CHUNK_STATUS:
                self.failed.hold(action.request, request)
            body = reply_encoding.encode_answer(
                action.reply, slot, action.attempts, action.tried, header.id, action.sticky, name
            )
            if not self.router.send(client, envelope, body):
                # A client with too many unread bytes gets a short error in place of the result.
                self._send(request, reply_encoding.encode_unread(slot, action.attempts, header.id))

    def _name_for(self, request: RequestId, header: client_request.Header) -> str:
        """Return the request's name to put into an error reply, so that the user can find it in the
        log. For a later message of a stream, return an empty text: the log knows a stream only by
        the name of its first request."""
        return "" if header.hello and not header.begins_stream else self._request_name(request)

    def _send(self, request: ClientRequest, body: bytes) -> None:
        """Send a small reply, or count it as undelivered."""
        if not self.router.send(request.client, request.envelope, body):
            self.replies_undelivered += 1
            if not request.client.has_ended:
                self._refusal_log.log_dropped_reply()
