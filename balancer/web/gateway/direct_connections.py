"""Plain connections to the balancer, each for one request at a time.

They cost less than libzmq, which wakes threads of its own for each message. What is unusual is left
to the caller: a connection that is lost, and a balancer that does not answer.
"""

import asyncio
from collections.abc import Sequence

from balancer.wire.encoding import WireError
from balancer.wire.zmtp.zmtp_client import OPENING, ReplyDecoder, encode_message

IDLE_MAX = 64
"""So many connections are kept for later requests."""


class _Connection(asyncio.Protocol):
    """One connection, in the role of a DEALER socket. The balancer has the same version."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self._decoder = ReplyDecoder()
        self._reply: asyncio.Future[bytes] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.write(OPENING)

    async def exchange(self, frames: Sequence[bytes]) -> bytes:
        """Send a request and return the last frame of its reply."""
        if self.transport.is_closing():  # ``connection_lost`` may have been called already
            raise ConnectionAbortedError
        self._reply = asyncio.get_running_loop().create_future()
        self.transport.write(encode_message(frames))
        return await self._reply

    def data_received(self, data: bytes) -> None:
        self._decoder.feed(data)
        try:
            messages = self._decoder.take()
        except WireError:
            self.transport.abort()
            return
        if messages and self._reply is not None and not self._reply.done():
            self._reply.set_result(messages[0][-1])

    def connection_lost(self, exc: Exception | None) -> None:
        if self._reply is not None and not self._reply.done():
            self._reply.set_exception(ConnectionResetError())


class DirectConnections:
    """Connections to one address, which are opened when they are needed."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._idle: list[_Connection] = []
        self._busy: set[_Connection] = set()

    async def exchange(self, frames: Sequence[bytes]) -> bytes:
        """Send a request and return the last frame of its reply. Raise OSError if the connection is
        lost. If the task is cancelled, the request is withdrawn from the cluster."""
        connection = await self._take()
        self._busy.add(connection)
        try:
            reply = await connection.exchange(frames)
        except BaseException:
            connection.transport.abort()
            raise
        finally:
            self._busy.discard(connection)
        if len(self._idle) < IDLE_MAX:
            self._idle.append(connection)
        else:
            connection.transport.close()
        return reply

    def close(self) -> None:
        """Close all connections. Open requests end with an OSError."""
        for connection in [*self._idle, *self._busy]:
            connection.transport.abort()

    async def _take(self) -> _Connection:
        """Return an idle connection or a new one."""
        while self._idle:
            connection = self._idle.pop()
            if not connection.transport.is_closing():
                return connection
        loop = asyncio.get_running_loop()
        if self._address.startswith("ipc://"):
            path = self._address.removeprefix("ipc://")
            path = f"\0{path[1:]}" if path.startswith("@") else path
            _, connection = await loop.create_unix_connection(_Connection, path)
        else:
            host, _, port = self._address.removeprefix("tcp://").rpartition(":")
            _, connection = await loop.create_connection(_Connection, host.strip("[]"), int(port))
        return connection
