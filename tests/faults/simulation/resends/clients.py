"""The clients of a world with resent calls, and their connections, which can be cut."""

from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from math import inf

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import CHUNK_STATUS, END_STATUS, ClientId, RequestId
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, Refuse
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.resends.calls import LIMIT_S, Call, Job, Kind
from tests.faults.simulation.worlds.world import World


class Cut(StrEnum):
    """When the balancer notices that a connection is cut."""

    AT_ONCE = "cut that is noticed at once"
    LATE = "cut that is noticed late"
    NEVER = "cut that is never noticed"


@dataclass(eq=False)
class _Connection:
    id: ClientId
    is_cut: bool = False
    """True if no reply reaches the client. What the client has sent may still arrive."""
    is_dead: bool = False
    """True if nothing reaches the balancer either."""
    delivers_at: float = 0.0
    """When its latest message arrives. No message overtakes another."""


@dataclass(eq=False)
class _Client:
    connection: _Connection
    calls: list[Call] = field(default_factory=list)


class Clients:
    """Makes calls, sends them again after a cut, and checks their results. The messages for the
    balancer go into the world's mail."""

    def __init__(self, world: World, period_s: float, is_app: bool) -> None:
        self._world, self._route = world, APP_ROUTE if is_app else None
        self._track = track = world.track("clients")
        self._connections: list[_Connection] = []
        self._clients = [_Client(self._connect()) for _ in track.repeat(1, 3)]
        self._sent: dict[RequestId, tuple[Call, _Client, _Connection]] = {}
        self._is_balancer_up = True
        self.calls: list[Call] = []
        kinds = [Kind.PLAIN, *(kind for kind in Kind if track.chance(0.5))]
        for _ in track.repeat(1, 6):
            client, begins_in_s = track.choice(self._clients), track.duration_s(0.0, period_s)
            for _ in track.repeat(1, 4):
                call = self._draw_call(track.choice(kinds))
                world.later(begins_in_s, partial(self._make, call, client))
                if track.chance(0.1):
                    cancels_in_s = begins_in_s + track.duration_s(0.0, 2 * LIMIT_S)
                    world.later(cancels_in_s, partial(self._cancel, call, client))

    def call_of(self, request: RequestId) -> Call:
        return self._sent[request][0]

    def _draw_call(self, kind: Kind) -> Call:
        track = self._track
        jobs = [Job(track.duration_s(0.0, track.choice((0.2, LIMIT_S - 0.1))))]
        if track.chance(0.3):
            too_long = Job(LIMIT_S + track.duration_s(0.0, LIMIT_S))
            harm = track.choice((Job(inf), too_long, Job(jobs[0].takes_s, crashes=True)))
            jobs = [harm] if track.chance(0.3) else [harm, *jobs]
        timeout_s = track.choice((60.0, None, 10.0, 2.0))
        self.calls.append(call := Call(b"call%d" % len(self.calls), kind, timeout_s, jobs))
        return call

    # --- calls ------------------------------------------------------------------------------------

    def _make(self, call: Call, client: _Client) -> None:
        client.calls.append(call)
        self._send_call(call, client)

    def _send_call(self, call: Call, client: _Client) -> None:
        is_once = call.kind is Kind.ONCE
        arrival = ev.RequestArrived(
            self._new_request(call, client),
            client.connection.id,
            timeout_s=call.timeout_s,
            once=is_once,
            id=call.id if is_once else None,
            route=self._route,
            stream=call.id if call.kind is Kind.STREAM else None,
            is_item=call.kind is Kind.ITEM,
            call=call.id,
            resent=call.sends,
        )
        call.sends += 1
        self._send(arrival, client.connection)

    def _new_request(self, call: Call, client: _Client) -> RequestId:
        call.request = RequestId(len(self._sent) + 1)
        self._sent[call.request] = call, client, client.connection
        return call.request

    def _cancel(self, call: Call, client: _Client) -> None:
        if not (call.is_over or call.chunks):
            call.is_over = call.is_cancelled = True
            self._send(ev.RequestCancelled(call.request), client.connection)

    def take(self, reply: Answer | Refuse) -> None:
        """Pass a reply to its client, unless the connection is cut."""
        call, client, connection = self._sent[reply.request]
        if connection.is_cut or call.is_over:
            return
        status = reply.reply.status if isinstance(reply, Answer) else None
        is_whole = status == END_STATUS and call.chunks
        if status and not is_whole and reply.reply.value != call.result(call.chunks):
            raise Violation("a client gets its own result", f"{call} gets {reply}")
        if status == CHUNK_STATUS:
            call.chunks += 1
            request = self._new_request(call, client)
            arrival = ev.RequestArrived(request, connection.id, call=b"chunk%d" % request)
            self._send(ev.ChunkAsked(arrival, call.id), connection)
        else:
            call.is_over = True

    # --- connections ------------------------------------------------------------------------------

    def _connect(self) -> _Connection:
        self._connections.append(_Connection(ClientId(b"client%d" % len(self._connections))))
        return self._connections[-1]

    def _send(self, event: ev.Event, connection: _Connection) -> None:
        if connection.is_cut and self._track.chance(0.5):
            connection.delivers_at = inf
        delay_s = self._track.duration_s(0.0, 3.0) if self._track.chance(0.1) else 0.0
        connection.delivers_at = max(connection.delivers_at, self._world.now + delay_s)
        if connection.delivers_at < inf:
            self._world.at(connection.delivers_at, partial(self._deliver, event, connection))

    def _deliver(self, event: ev.Event, connection: _Connection) -> None:
        if not connection.is_dead:
            self._world.mail.append(event)
            connection.is_dead = isinstance(event, ev.ClientGone)

    def cut_one(self) -> None:
        client, cut = self._track.choice(self._clients), self._track.choice(list(Cut))
        connection = client.connection
        if not connection.is_cut:
            self._world.faults[cut] += 1
            self._cut(client)
            if cut is not Cut.NEVER:
                delay_s = self._track.duration_s(0.0, 2 * LIMIT_S) if cut is Cut.LATE else 0.0
                gone = ev.ClientGone(connection.id)
                self._world.later(delay_s, partial(self._deliver, gone, connection))

    def lose_balancer(self) -> None:
        self._is_balancer_up = False
        for connection in self._connections:
            connection.is_cut = connection.is_dead = True

    def meet_balancer(self) -> None:
        self._is_balancer_up = True
        for client in self._clients:
            self._cut(client)

    def _cut(self, client: _Client) -> None:
        client.connection.is_cut = True
        for call in client.calls:
            call.is_over |= call.chunks > 0  # a stream cannot go on over another connection
        delay_s = self._track.duration_s(0.0, self._track.choice((0.1, 2.0)))
        self._world.later(delay_s, partial(self._reconnect, client, client.connection))

    def _reconnect(self, client: _Client, old: _Connection) -> None:
        if client.connection is old and self._is_balancer_up:
            client.connection = self._connect()
            for call in client.calls:
                if not call.is_over:
                    self._send_call(call, client)
