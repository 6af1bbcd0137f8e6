"""Exchange messages with the launcher, on an event loop of asyncio."""

import asyncio
from contextlib import suppress
from typing import Any, cast

from balancer.control.channel import LOG_BACKLOG_BYTES_MAX, decode_message, encode_message
from balancer.control.dask_commands import DaskCommand


class LauncherLink:
    """The connection to the launcher, in the process that runs workers on Dask."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._commands: asyncio.Queue[DaskCommand] = asyncio.Queue()

    def listen(self) -> None:
        """Begin to read the launcher's commands and answer its pings. The launcher then regards
        this process as started."""
        self._reading = asyncio.create_task(self._read())

    async def receive(self) -> DaskCommand:
        """Return the next command, or ``stop`` if the launcher is gone."""
        return await self._commands.get()

    async def _read(self) -> None:
        """Queue the launcher's commands, and answer its pings at once: a command may take long."""
        with suppress(OSError):
            while message := decode_message(await self._reader.readline()):
                if message["op"] == "pulse":
                    self.send("pulse")
                else:
                    self._commands.put_nowait(cast(DaskCommand, message))
        self._commands.put_nowait({"op": "stop"})

    def send(self, op: str, **fields: Any) -> None:
        self._writer.write(encode_message({"op": op, **fields}))

    def log(self, text: str, level: str = "info", source: str = "dask", **fields: Any) -> None:
        """Send a log line, or drop it if the launcher is far behind."""
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            fields = fields or {"event": "cluster"}
            self.send("log", source=source, text=text, level=level, fields=fields)

    def log_output(self, worker: str, line: str) -> None:
        """Send a line that a worker has printed, or drop it if the launcher is far behind."""
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            self.send("output", worker=worker, line=line)

    def publish(self, text: str, source: str, **fields: Any) -> None:
        """Send an event that is not logged, or drop it if the launcher is far behind."""
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            self.send("event", source=source, text=text, fields=fields)

    def fail(self, error: str, exit_code: int) -> None:
        """Ask the launcher to end the cluster with this error and exit code."""
        self.send("failed", error=error, exit_code=exit_code)

    async def close(self) -> None:
        self._writer.close()
        await self._writer.wait_closed()
