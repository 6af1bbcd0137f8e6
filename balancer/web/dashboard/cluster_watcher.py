"""Poll the status of the cluster and follow its events, over its control socket.

There is only one poll for all viewers of the dashboard's page. If the cluster stops or does not
respond, the watcher keeps reconnecting until it responds again.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

from balancer.protocol.control.channel import (
    LINE_BYTES_MAX,
    Message,
    decode_message,
    encode_message,
)
from balancer.protocol.control.queries import NotRunning, connect

POLL_INTERVAL_S = 1.0
POLL_INTERVAL_MIN_S = 0.2
"""The shortest time between two polls. An event about a worker triggers the next poll early, but
not sooner than this after the previous poll."""
REPLY_TIMEOUT_S = 3.0
"""How long a poll waits for the status. The launcher replies within about a second, even while its
balancer does not respond."""
RECONNECT_DELAY_S = 0.5
ACTION_TIMEOUT_S = 10.0
PAST_EVENTS_MAX = 1000
"""How many past events about requests the watcher asks for, and how many others."""


@dataclass
class Watcher:
    """Polls the status of a cluster and follows its events. Each status, event and failed poll goes
    to a callback.

    After each reconnect the cluster sends its past events again. ``on_replay`` is called before the
    first of them.
    """

    name: str
    on_status: Callable[[Message], None]
    on_event: Callable[[Message], None]
    on_replay: Callable[[], None]
    on_silence: Callable[[], None]

    def __post_init__(self) -> None:
        self._poll_soon = asyncio.Event()

    async def run(self) -> None:
        """Watch the cluster until the task is cancelled, and reconnect after each failure."""
        while True:
            try:
                # If either task fails, the group cancels the other task, and the loop then starts
                # both again.
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._poll_status())
                    group.create_task(self._follow_events())
            except* NotRunning:
                self.on_silence()
            await asyncio.sleep(RECONNECT_DELAY_S)

    async def ask(self, question: Message) -> Message:
        """Send a request over a new connection and return the reply. Raise NotRunning if the
        cluster does not reply in time."""
        async with _connection(self.name) as connection:
            connection.send(question)
            reply = await connection.receive(ACTION_TIMEOUT_S)
        self._poll_soon.set()
        return reply

    async def _poll_status(self) -> None:
        clock = asyncio.get_running_loop().time
        async with _connection(self.name) as connection:
            while True:
                self._poll_soon.clear()
                asked_at = clock()
                connection.send({"op": "status"})
                status = await connection.receive(REPLY_TIMEOUT_S)
                if "error" in status:
                    raise NotRunning
                self.on_status(status)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(asked_at + POLL_INTERVAL_S):
                        await self._poll_soon.wait()
                await asyncio.sleep(asked_at + POLL_INTERVAL_MIN_S - clock())

    async def _follow_events(self) -> None:
        async with _connection(self.name) as connection:
            past = {"last": PAST_EVENTS_MAX, "of_each_kind": True}
            connection.send({"op": "events", **past, "follow": True})
            self.on_replay()
            while True:
                record = await connection.receive(None)
                if record["op"] == "event":
                    self.on_event(record)
                    if record.get("worker"):
                        self._poll_soon.set()
                elif "error" in record:
                    raise NotRunning


@dataclass(frozen=True)
class _Connection:
    """One connection to the control socket, which carries JSON lines.

    Every failure is raised as NotRunning: a closed connection, a timeout, an invalid message.
    """

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def send(self, message: Message) -> None:
        """Send the launcher a short message. If that fails, the next ``receive`` reports it."""
        self.writer.write(encode_message(message))

    async def receive(self, timeout_s: float | None) -> Message:
        with contextlib.suppress(OSError, ValueError):  # TimeoutError is an OSError, too
            async with asyncio.timeout(timeout_s):
                if (message := decode_message(await self.reader.readline())) is not None:
                    return message
        raise NotRunning


@contextlib.asynccontextmanager
async def _connection(name: str) -> AsyncIterator[_Connection]:
    connected = connect(name, timeout_s=0.0)
    reader, writer = await asyncio.open_unix_connection(sock=connected, limit=LINE_BYTES_MAX)
    with contextlib.closing(writer):
        yield _Connection(reader, writer)
