"""The balancer's side towards clients: turn their messages into events, and send them replies.

No ZeroMQ socket is used. libzmq would pass each message between threads, which costs twice as much
as all other work here. It would also not tell which client sent a message or disconnected.

The payload of a request, and how to answer it, are kept here until the request is over.
"""

import math
import selectors
import socket
import sys
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from time import monotonic
from typing import cast

from balancer.core.events import (
    Answer,
    ClientGone,
    ClientId,
    Event,
    Forget,
    Refuse,
    RequestArrived,
    RequestId,
    RequestsArrived,
    RequestUnreadable,
)
from balancer.core.limits import Limits
from balancer.net.listener import Acceptor, Listener
from balancer.server.clients import limits_and_disconnects
from balancer.server.clients.client_connection import ClientConnection
from balancer.server.clients.control_messages import ControlMessages
from balancer.server.clients.limits_and_disconnects import (
    ClientHeartbeats,
    RefusalLog,
    drain_connections,
)
from balancer.server.clients.open_requests import ClientRequest, once_id_digest
from balancer.server.clients.recent_requests import RecentRequests
from balancer.server.clients.returning_clients import ReturningClients, kept_until
from balancer.server.selector import PrioritySelector
from balancer.wire import client_request, reply_encoding, size_limits
from balancer.wire.zmtp.zmtp_frames import Message
from balancer.wire.zmtp.zmtp_handshake import Peer

MESSAGES_PER_TURN = 64
BYTES_PER_MESSAGE = 2048
"""Large and incomplete messages are counted by size: this many bytes count as one message."""
LEAST_SHARE = 0.25
"""What reading a connection costs at least, in messages, even if no complete one arrives."""
LINGER_S = 0.5
_FRAMES_MAX = client_request.FRAMES_MAX + 1
"""One frame more than allowed is kept, to detect a message with too many."""


class Frontend:
    """All client connections and their open requests.

    Memory is bounded by the write buffer of each connection and by the core's limits. A client is
    left unread only while it has tens of thousands of unread replies. Its sockets are registered in
    ``selector``, with a callback as each key's data; ``after`` schedules a delayed call.
    """

    def __init__(
        self,
        limits: Limits,
        selector: PrioritySelector,
        after: Callable[[float, Callable[[], None]], None],
        cluster_run_id: str = "",
        *,
        connections_max: int = sys.maxsize,
        on_full: Callable[[int], None] = lambda _: None,
    ) -> None:
        """Prepare to accept clients; ``bind`` starts that. A client's greeting is answered with
        ``cluster_run_id``. Above ``connections_max``, new clients wait until another disconnects;
        ``on_full`` then gets the number of connections, at most once a minute."""
        self.limits = limits
        """The limits in effect. A reload replaces them."""
        self._selector = selector
        self._after = after
        self._connections_max = connections_max
        self._on_full = on_full
        # A reload cannot raise the limits that these two follow.
        self._frame_bytes_max = size_limits.frame_bytes_max(limits.max_body_bytes)
        self._unread_max = max(limits_and_disconnects.UNREAD_ANSWERS_MAX, 2 * limits.client_limit)
        self._listener: Listener | None = None
        self._heartbeats = ClientHeartbeats(after)
        self._refusal_log = RefusalLog()
        self._accepted_count = 0
        self._request_ids = cast("Iterator[RequestId]", count(1))
        self.open_requests: dict[RequestId, ClientRequest] = {}
        """Requests that are not answered yet. Only this class changes it."""
        self.recent = RecentRequests(self.open_requests)
        self._control = ControlMessages(cluster_run_id, self.open_requests)
        self._to_flush: dict[ClientConnection, None] = {}
        """Connections with queued replies for ``flush`` to send. Used as an ordered set."""
        self._returning = ReturningClients(
            after,
            have_open=lambda: {request.connection.id for request in self.open_requests.values()},
            on_reply_queued=lambda connection: self._to_flush.setdefault(connection),
        )
        self._connections: set[ClientConnection] = set()
        self.incomplete: set[ClientConnection] = set()
        """Connections during the handshake or in the middle of a large request."""
        self.readable: dict[ClientConnection, None] = {}
        """Connections to ``read``, in the order of their turns. Used as an ordered set."""
        self._answers: deque[Answer] = deque()
        self.answer = self._answers.append
        """Queue a worker's reply for ``flush``. The worker gets its next task first."""
        self.has_priorities = False
        """Some client has sent a request with a priority other than the default."""

    @property
    def replies_undelivered(self) -> int:
        """Number of replies that could not be delivered to any client."""
        return self._returning.lost

    # --- accepting --------------------------------------------------------------------------------

    def bind(self, address: str, ipc_mode: int = 0o600) -> None:
        """Listen for clients. Raise CannotBind if the address is taken or invalid."""
        self._listener = Listener(address, ipc_mode)
        Acceptor(
            self._listener,
            self._selector,
            self._after,
            room=lambda: self._connections_max - len(self._connections),
            on_full=lambda: self._on_full(len(self._connections)),
            on_accepted=self._on_accepted,
        )

    @property
    def address(self) -> str:
        """The bound address, with the actual port if the port was a wildcard."""
        assert self._listener is not None
        return self._listener.address

    def _on_accepted(self, accepted: socket.socket) -> None:
        self._accepted_count += 1
        id = ClientId(self._accepted_count.to_bytes(8, "big"))
        peer = Peer(self._frame_bytes_max, _FRAMES_MAX)
        connection = ClientConnection(accepted, id, peer, self._unread_max)
        peer.on_identity = partial(self._returning.add_connection, connection)
        peer.on_time_to_live = partial(self._heartbeats.expect, accepted)
        self._connections.add(connection)
        self.incomplete.add(connection)
        callback = partial(self._on_ready, connection)
        self._selector.register_low_priority(connection, selectors.EVENT_READ, callback)
        self._after(
            limits_and_disconnects.GREETING_TIMEOUT_S, partial(self._close_if_silent, connection)
        )

    def _close_if_silent(self, connection: ClientConnection) -> None:
        if not connection.is_greeted and connection in self._connections:
            self._close(connection)

    def _on_ready(self, connection: ClientConnection) -> None:
        """Handle a client socket that epoll reports: queue it for reading, send its replies."""
        self.readable[connection] = None
        if connection.is_write_blocked:
            connection.flush()
            self._update_poll_events(connection)
            if connection.must_read_first:
                del self.readable[connection]

    def _update_poll_events(self, connection: ClientConnection) -> None:
        """Choose what to poll a client's socket for: writing if replies are queued, and reading
        unless the client has too many unread replies."""
        wanted = selectors.EVENT_WRITE if connection.is_write_blocked else 0
        if not connection.must_read_first:
            wanted |= selectors.EVENT_READ
        key = self._selector.get_key(connection)
        if key.events != wanted:
            self._selector.modify(connection, wanted, key.data)

    # --- receiving --------------------------------------------------------------------------------

    def read(self) -> list[Event]:
        """Read a limited number of client messages, and return them as events. Connections with
        more to read stay in ``readable`` for the next call."""
        share, readable = float(MESSAGES_PER_TURN), self.readable
        events: list[Event] = []
        arrivals: list[RequestArrived] = []
        gone: list[ClientGone] = []
        for _ in range(len(readable)):
            connection = next(iter(readable))
            del readable[connection]
            messages = connection.receive(math.ceil(share))
            for message in messages:
                event = self._to_event(connection, message)
                if type(event) is RequestArrived:
                    arrivals.append(event)
                elif event is not None:
                    events.append(event)
                elif self._control.events:
                    # They may end earlier arrivals, and later ones may need the room.
                    events += [*_as_one_event(arrivals), *self._control.events]
                    arrivals.clear()
                    self._control.events.clear()
            self._finish_read(connection, gone)
            if connection.has_more and not messages:
                break  # the whole budget brought no complete message
            share -= max(LEAST_SHARE, len(messages), connection.read_bytes // BYTES_PER_MESSAGE)
            if share <= 0:
                break
        return [*events, *_as_one_event(arrivals), *gone]

    def _finish_read(self, connection: ClientConnection, gone: list[ClientGone]) -> None:
        """Update the bookkeeping of a connection that was read, and close it if it has ended."""
        if connection.has_partial_input:
            self.incomplete.add(connection)
        else:
            self.incomplete.discard(connection)
        if connection.has_ended:
            resend_until = kept_until(self.limits, monotonic(), None)
            may_return = self._returning.remove_connection(connection, resend_until)
            if not may_return and connection.is_known_to_core:
                gone.append(ClientGone(connection.id))
            self._close(connection)
        elif connection.has_more:
            self.readable[connection] = None
        elif connection.is_write_blocked:
            self._update_poll_events(connection)

    def _to_event(self, connection: ClientConnection, message: Message) -> Event | None:
        """Decode a client's message into an event for the core. Return None if it needs none."""
        frames, envelope = message
        found = client_request.decode_request(frames)
        if isinstance(found, client_request.Unreadable):
            return self._on_unreadable(connection, envelope, found)
        request = next(self._request_ids)
        connection.is_known_to_core = True
        header, payload = found
        if header.caller_id or header.begins_stream:
            self.recent.keep(request, header.caller_id, payload)
        if header.hello:
            kept = ClientRequest(connection, envelope, header, payload)
            event, welcome = self._control.handle(request, kept, frames, self.limits)
            if welcome is not None:
                self._queue_reply(connection, envelope, welcome)
            return event
        # Takes half the time of ClientRequest(…), which runs Python code.
        self.open_requests[request] = tuple.__new__(
            ClientRequest, (connection, envelope, header, payload)
        )
        if header.priority != client_request.NO_HEADER.priority:
            self.has_priorities = True
        return RequestArrived(  # keyword arguments would double the cost of this call
            request,
            connection.id,
            len(payload),
            header.timeout_s,
            header.try_timeout_s,
            header.once,
            header.priority,
            once_id_digest(header) if header.once else None,
            header.route,
            frames[0],
            header.key,
            header.exclusive,
        )

    def _on_unreadable(
        self, connection: ClientConnection, envelope: bytes, found: client_request.Unreadable
    ) -> Event | None:
        """Turn a client's invalid message into an event that leads to an error reply. Return None
        for a message that only announces a new client."""
        if found is client_request.INTRODUCTION:
            return None
        request, header = next(self._request_ids), client_request.Header(id=found.id)
        connection.is_known_to_core = True
        self.open_requests[request] = ClientRequest(connection, envelope, header, b"")
        if found.is_too_large:  # the core refuses it, like any request above max_body
            return RequestArrived(request, connection.id, self.limits.max_body_bytes + 1)
        return RequestUnreadable(request, connection.id, found.error)

    # --- sending ----------------------------------------------------------------------------------

    def refuse(self, action: Refuse) -> None:
        connection, envelope, header, _ = self.open_requests.pop(action.request)
        id = header.id
        body = reply_encoding.encode_refusal(action, id)
        if connection.is_write_blocked and not connection.has_room_for(body):
            body = reply_encoding.encode_unread(
                "", action.attempts, id, may_have_run=action.may_have_run
            )
        ends_at = kept_until(self.limits, action.arrived_at, header.timeout_s)
        self._queue_reply(connection, envelope, body, ends_at)

    def forget(self, action: Forget) -> None:
        del self.open_requests[action.request]

    def _queue_reply(
        self, connection: ClientConnection, envelope: bytes, body: bytes, ends_at: float = 0.0
    ) -> None:
        """Queue a reply to a client, or keep it until ``ends_at`` if the client may reconnect."""
        if connection.queue_reply(envelope, body):
            self._to_flush[connection] = None
        else:
            self._returning.queue_reply(connection, envelope, body, ends_at)

    def flush(self) -> None:
        """Encode and send all replies queued since the last call."""
        while self._answers:  # drop each reply once it is encoded, because it may be large
            action = self._answers.popleft()
            connection, envelope, header, _ = self.open_requests.pop(action.request)
            slot, sticky = action.worker.slot, action.sticky
            body = reply_encoding.encode_answer(
                action.reply, slot, action.attempts, action.tried, header.id, sticky
            )
            if connection.queue_reply(envelope, body):  # as in _queue_reply
                self._to_flush[connection] = None
            else:  # the client has disconnected or has too much unread
                if not connection.has_ended:
                    body = reply_encoding.encode_unread(slot, action.attempts, header.id)
                ends_at = kept_until(self.limits, action.arrived_at, header.timeout_s)
                self._queue_reply(connection, envelope, body, ends_at)
        for connection in self._to_flush:
            if not connection.is_write_blocked:
                connection.flush()
                if connection.is_write_blocked:
                    self._update_poll_events(connection)
                elif connection.has_ended:
                    self.readable[connection] = None  # ``read`` will close it
        self._to_flush.clear()

    # --- closing ----------------------------------------------------------------------------------

    def _close(self, connection: ClientConnection) -> None:
        self._connections.discard(connection)
        self.incomplete.discard(connection)
        self._to_flush.pop(connection, None)
        self.readable.pop(connection, None)
        self._selector.unregister(connection)
        connection.has_ended = True
        connection.close()
        if connection.refusal is not None:
            self._refusal_log.log(connection.refusal, self.limits.max_body_bytes)

    def close(self) -> None:
        """Stop listening and close all connections. Replies in transit get half a second."""
        if self._listener is not None:
            self._listener.close()
        self.flush()
        told = [c for c in self._connections if c.is_known_to_core and not c.has_ended]
        drain_connections(told, LINGER_S)
        for connection in list(self._connections):
            self._close(connection)


def _as_one_event(arrivals: list[RequestArrived]) -> list[Event]:
    return [RequestsArrived(tuple(arrivals))] if len(arrivals) > 1 else [*arrivals]
