"""The connections of the gateway to the balancer.

A small request has a plain connection of its own. Clients of libzmq get what needs more: requests
that must run once, large ones, streams, and those that a balancer has lost. A request is withdrawn
by closing its connection, so each has a client of its own while there are enough.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import replace
from time import monotonic

from balancer.client.calls import CLOSED, GRACE_S, Call, Request, lost_reply, timed_out_reply
from balancer.client.connection.asyncio_connection import LoopConnection
from balancer.client.streams import END, StreamSteps, async_pieces_of
from balancer.errors import ClusterError
from balancer.web.gateway.direct_connections import DirectConnections
from balancer.wire.reply import Reply

CONNECTIONS_MAX = 32
"""Each needs nine file descriptors and two threads."""
_CALL_ID = b"\x01"
"""Enough for a connection that has one request at a time."""


class ClusterClients:
    """Connections to one cluster, which are opened when they are needed and then kept."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._direct = DirectConnections(address)
        self._open_requests: dict[LoopConnection, int] = {}
        """The connections that get new requests, each with the number that it has in flight."""
        self._retired: dict[LoopConnection, int] = {}
        """Connections with a request to withdraw. Each is closed when its others have ended."""
        self.is_closed = False

    async def send(self, request: Request) -> Reply:
        """Return the reply to a request. If the task is cancelled, the request is withdrawn from
        the cluster: at once, unless it shares a client."""
        if request.needs_welcome:
            return await self._send_by_client(request)
        call: Call[None] = Call(_CALL_ID, request, monotonic() + request.timeout_s, None)
        try:
            async with asyncio.timeout(request.timeout_s + GRACE_S):
                call.answer = await self._direct.exchange(call.frames(monotonic()))
            reply = call.reply()
            if reply.reason != "draining":
                return reply
            call.may_have_run = reply.may_have_run
        except (ConnectionResetError, TimeoutError):
            call.may_have_run = True
        except OSError:
            pass  # no balancer is running, so the request was not sent
        return await self._send_again(call)

    async def _send_again(self, call: Call[None]) -> Reply:
        """Leave a request to a client that can wait for the next balancer."""
        left_s = call.deadline - monotonic()
        if left_s <= 0:
            return timed_out_reply(call)
        if self.is_closed:
            return lost_reply(call, CLOSED)
        reply = await self._send_by_client(replace(call.request, timeout_s=left_s))
        has_failed = reply.status != 200
        return replace(reply, may_have_run=True) if has_failed and call.may_have_run else reply

    async def _send_by_client(self, request: Request) -> Reply:
        with self._connection() as connection:
            call = connection.submit(request)
            try:
                await call.owner
            except asyncio.CancelledError:
                self._retire(connection)
                raise
            finally:
                connection.forget(call)
            return call.reply()

    async def stream(self, request: Request) -> AsyncGenerator[Reply, None]:
        """Yield a reply with each piece of the result, then the one that ends the stream, if it has
        no piece itself. Closing the generator ends the stream in the cluster, too."""
        steps = _RecordedSteps(request)
        del request  # it may be large, and the stream long
        with self._connection() as connection:
            async with aclosing(async_pieces_of(connection, steps, self)) as pieces:
                try:
                    async for _ in pieces:
                        yield steps.latest
                except ClusterError as error:
                    yield error.reply
                    return
                if steps.latest.status == END:
                    yield steps.latest

    def close(self) -> None:
        """Close all connections. Requests that are still open end with a reply that says so."""
        self.is_closed = True
        self._direct.close()
        for connection in [*self._open_requests, *self._retired]:
            connection.close()

    @contextmanager
    def _connection(self) -> Iterator[LoopConnection]:
        """Yield a connection for one request."""
        connection = self._least_busy()
        self._open_requests[connection] += 1
        try:
            yield connection
        finally:
            self._end_request(connection)

    def _least_busy(self) -> LoopConnection:
        counts = self._open_requests
        connection = min(counts, key=counts.__getitem__, default=None)
        if connection is None or (counts[connection] and len(counts) < CONNECTIONS_MAX):
            connection = LoopConnection(self._address)
            counts[connection] = 0
        return connection

    def _retire(self, connection: LoopConnection) -> None:
        # One that is kept for a long request of others costs descriptors, so few may be.
        if connection in self._open_requests and len(self._retired) < CONNECTIONS_MAX:
            self._retired[connection] = self._open_requests.pop(connection)

    def _end_request(self, connection: LoopConnection) -> None:
        counts = self._retired if connection in self._retired else self._open_requests
        counts[connection] -= 1
        if counts is self._retired and not counts[connection]:
            del counts[connection]
            connection.close()


class _RecordedSteps(StreamSteps):
    """The steps of a stream, with the latest reply, of which others get only the piece."""

    latest: Reply

    def read(self, reply: Reply) -> bool:
        self.latest = reply
        self.first = self.next  # frees the request
        return super().read(reply)
