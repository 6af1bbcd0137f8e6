"""Exchange messages with the launcher, on an event loop of asyncio."""

import asyncio
import socket
from typing import Any, Self

from balancer.control.channel import (
    LINE_BYTES_MAX,
    LOG_BACKLOG_BYTES_MAX,
    Message,
    decode_message,
    encode_message,
)


class LauncherLink:
    """The engine's end of its channel to the launcher."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    @classmethod
    async def open(cls, connection: socket.socket) -> Self:
        return cls(*await asyncio.open_unix_connection(sock=connection, limit=LINE_BYTES_MAX))

    async def receive(self) -> Message:
        """Return the next message, or ``stop`` if the launcher is gone."""
        return decode_message(await self._reader.readline()) or {"op": "stop"}

    def send(self, op: str, **fields: Any) -> None:
        self._writer.write(encode_message({"op": op, **fields}))

    def log(self, text: str, level: str = "info", source: str = "dask", **fields: Any) -> None:
        """Send a log line, or drop it if the launcher is far behind."""
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            fields = fields or {"event": "cluster"}
            self.send("log", source=source, text=text, level=level, fields=fields)

    def fail(self, error: str, exit_code: int) -> None:
        """End the cluster."""
        self.send("failed", error=error, exit_code=exit_code)

    async def close(self) -> None:
        self._writer.close()
        await self._writer.wait_closed()
