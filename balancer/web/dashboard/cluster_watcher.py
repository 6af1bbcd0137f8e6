"""Poll the status of the cluster and follow its events, over its control socket.

The cluster is polled once, however many viewers the page has. If it stops or does not respond, the
watcher reconnects until it responds again.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from balancer.control.channel import LINE_BYTES_MAX, Message, decode_message, encode_message
from balancer.control.queries import NotRunning, connect

POLL_INTERVAL_S = 1.0
POLL_INTERVAL_MIN_S = 0.2
"""An event about a worker triggers the next poll early, but not earlier than this after the last
one."""
REPLY_TIMEOUT_S = 3.0
"""The launcher replies within one second, even while its balancer does not respond."""
RECONNECT_DELAY_S = 0.5
ACTION_TIMEOUT_S = 10.0
PAST_EVENTS_MAX = 1000


class Watcher:
    """Polls the status of a cluster and follows its events. Each status, event and failed poll goes
    to a callback.

    After each reconnect the cluster sends its past events again. ``on_replay`` is called before the
    first of them.
    """

    def __init__(
        self,
        name: str,
        on_status: Callable[[Message], None],
        on_event: Callable[[Message], None],
        on_replay: Callable[[], None],
        on_silence: Callable[[], None],
    ) -> None:
        self._name = name
        self._on_status = on_status
        self._on_event = on_event
        self._on_replay = on_replay
        self._on_silence = on_silence
        self._poll_soon = asyncio.Event()

    async def run(self) -> None:
        """Watch the cluster until the task is cancelled, and reconnect after each failure."""
        while True:
            with contextlib.suppress(NotRunning):
                await self._watch()
            self._on_silence()
            await asyncio.sleep(RECONNECT_DELAY_S)

    async def ask(self, question: Message, timeout_s: float = ACTION_TIMEOUT_S) -> Message:
        """Send a request over a new connection and return the reply.

        Raises NotRunning if the cluster does not reply within ``timeout_s``.
        """
        async with _connection(self._name) as connection:
            await connection.send(question)
            reply = await connection.receive(timeout_s)
        self._poll_soon.set()
        return reply

    async def _watch(self) -> None:
        """Poll and follow events until either of the two ends, because one is useless without the
        other."""
        async with _connection(self._name) as questions, _connection(self._name) as events:
            tasks = {
                asyncio.create_task(self._poll_status(questions)),
                asyncio.create_task(self._follow_events(events)),
            }
            try:
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
            for task in done:
                task.result()

    async def _poll_status(self, connection: "_Connection") -> None:
        clock = asyncio.get_running_loop().time
        while True:
            self._poll_soon.clear()
            asked_at = clock()
            await connection.send({"op": "status"})
            status = await connection.receive(REPLY_TIMEOUT_S)
            if "error" in status:
                raise NotRunning(self._name)
            self._on_status(status)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(asked_at + POLL_INTERVAL_S):
                    await self._poll_soon.wait()
            await asyncio.sleep(asked_at + POLL_INTERVAL_MIN_S - clock())

    async def _follow_events(self, connection: "_Connection") -> None:
        await connection.send({"op": "events", "last": PAST_EVENTS_MAX, "follow": True})
        self._on_replay()
        while True:
            record = await connection.receive(None)
            if record["op"] == "event":
                self._on_event(record)
                if record.get("worker"):
                    self._poll_soon.set()
            elif "error" in record:
                raise NotRunning(self._name)


class _Connection:
    """One connection to the control socket, which carries JSON lines.

    Every failure is raised as NotRunning: a closed connection, a timeout, an invalid message.
    """

    def __init__(
        self, name: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._name = name
        self._reader = reader
        self._writer = writer

    async def send(self, message: Message) -> None:
        try:
            self._writer.write(encode_message(message))
            await self._writer.drain()
        except OSError as error:
            raise NotRunning(self._name) from error

    async def receive(self, timeout_s: float | None) -> Message:
        try:
            async with asyncio.timeout(timeout_s):
                line = await self._reader.readline()
        except (OSError, ValueError) as error:  # a timeout is an OSError
            raise NotRunning(self._name) from error
        if (message := decode_message(line)) is None:
            raise NotRunning(self._name)
        return message


@asynccontextmanager
async def _connection(name: str) -> AsyncIterator[_Connection]:
    try:
        async with asyncio.timeout(REPLY_TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(
                sock=connect(name, timeout_s=0.0), limit=LINE_BYTES_MAX
            )
    except OSError as error:
        raise NotRunning(name) from error
    try:
        yield _Connection(name, reader, writer)
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
