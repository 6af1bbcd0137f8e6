"""The HTTP gateway's connections to the balancer.

Each open request has a connection of its own. If its HTTP client hangs up, closing that connection
withdraws the request. A ``cancel`` message would also kill the worker.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager

from balancer.client.calls_and_resending import Request
from balancer.client.connection.asyncio_connection import LoopConnection
from balancer.client.streams import END, StreamSteps, async_chunks_of
from balancer.errors import ClusterError
from balancer.wire.reply import Reply

IDLE_MAX = 64
"""The most connections that are kept for later requests."""


class ConnectionPool:
    """Connections to one cluster, which are opened when they are needed."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._idle: list[LoopConnection] = []
        self._busy: set[LoopConnection] = set()
        self.is_closed = False

    async def send(self, request: Request) -> Reply:
        """Return the reply to a request. If the task is cancelled, the request is withdrawn."""
        with self._connection() as connection:
            call = connection.submit(request)
            try:
                await call.owner
            except asyncio.CancelledError:
                self._busy.remove(connection)
                raise
            return call.reply()

    async def stream(self, request: Request) -> AsyncGenerator[Reply, None]:
        """Yield the reply for each chunk of a stream, then one for its end or its error. Closing
        the generator ends the stream in the cluster, too."""
        steps = _RecordedSteps(request)
        del request  # it may be large, and the stream long
        with self._connection() as connection:
            async with aclosing(async_chunks_of(connection, steps, self)) as chunks:
                try:
                    async for _ in chunks:
                        yield steps.latest
                except ClusterError as error:
                    yield error.reply
                    return
                if steps.latest.status == END:
                    yield steps.latest

    def close(self) -> None:
        """Close all connections. Requests that are still open end with a reply that says so."""
        self.is_closed = True
        for connection in [*self._idle, *self._busy]:
            connection.close()

    @contextmanager
    def _connection(self) -> Iterator[LoopConnection]:
        """Lend an idle or new connection to the balancer for one request. Afterwards keep it for
        reuse, unless enough are idle or it is no longer usable."""
        idle = self._idle
        connection = idle.pop() if idle else LoopConnection(self._address, may_be_plain=True)
        self._busy.add(connection)
        try:
            yield connection
        finally:
            if connection in self._busy and len(idle) < IDLE_MAX:
                idle.append(connection)
            else:
                connection.close()
            self._busy.discard(connection)


class _RecordedSteps(StreamSteps):
    """Tracks the requests for a stream's chunks, and keeps the latest reply for the HTTP
    response."""

    latest: Reply

    def read(self, reply: Reply) -> bool:
        self.latest = reply
        self.first = self.next  # frees the request
        return super().read(reply)
