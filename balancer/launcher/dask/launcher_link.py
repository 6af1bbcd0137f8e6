"""The Dask engine's connection to the launcher, on an asyncio event loop."""

import asyncio
from contextlib import suppress
from typing import Any, cast

from balancer.protocol.control.channel import LOG_BACKLOG_BYTES_MAX, decode_message, encode_message
from balancer.protocol.control.dask_commands import DaskCommand
from balancer.protocol.control.log_events import LogEvent


class LauncherLink:
    """The connection to the launcher, in the process that runs workers on Dask."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._commands: asyncio.Queue[DaskCommand] = asyncio.Queue()
        self._warned_of: set[str] = set()

    def warn_once(self, topic: str, text: str) -> None:
        if topic not in self._warned_of:
            self._warned_of.add(topic)
            self.log(text, level="warning")

    def listen(self) -> None:
        """Begin to read the launcher's commands and to answer its pings. The launcher regards this
        process as started once the first ping is answered.
        """
        self._reading = asyncio.create_task(self._read())

    async def receive(self) -> DaskCommand:
        """Return the next command, or ``stop`` if the launcher is gone."""
        return await self._commands.get()

    async def _read(self) -> None:
        """Queue the launcher's commands, and answer its pings at once. Pings bypass the queue,
        because carrying out a command may take long.
        """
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
        """Send the launcher a log line. Drop the line if too many earlier bytes are still
        unsent.
        """
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            fields = fields or {"event": LogEvent.CLUSTER}
            self.send("log", source=source, text=text, level=level, fields=fields)

    def log_output(self, worker: str, line: str) -> None:
        """Send the launcher a line that a worker has printed. Drop the line if too many earlier
        bytes are still unsent.
        """
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            self.send("output", worker=worker, line=line)

    def publish(self, text: str, source: str, **fields: Any) -> None:
        """Send the launcher an event that does not appear in the log, and only goes to the clients
        that have subscribed to the cluster's events. Drop the event if too many earlier bytes are
        still unsent."""
        if self._writer.transport.get_write_buffer_size() < LOG_BACKLOG_BYTES_MAX:
            self.send("event", source=source, text=text, fields=fields)

    def fail(self, error: str, exit_code: int) -> None:
        """Ask the launcher to end the cluster with this error and exit code."""
        self.send("failed", error=error, exit_code=exit_code)

    async def close(self) -> None:
        self._writer.close()
        await self._writer.wait_closed()
