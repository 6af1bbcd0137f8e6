"""Send server-sent events to all viewers. A viewer that reads too slowly is disconnected."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterable

from balancer.control.channel import Message

VIEWERS_MAX = 24
BACKLOG_MAX = 64
"""Most unread messages of one viewer: about ten seconds' worth under the heaviest load."""
RECONNECT_AFTER_MS = 1000


class TooManyViewers(Exception):
    """VIEWERS_MAX viewers are connected."""


def encode(name: str, data: Message) -> bytes:
    """Return one message of the stream. Line feeds end a field, but encoded JSON contains none."""
    return f"event: {name}\ndata: {json.dumps(data, separators=(',', ':'))}\n\n".encode()


class Viewer:
    """A bounded queue of encoded messages for one connected browser."""

    def __init__(self) -> None:
        self._messages: asyncio.Queue[bytes] = asyncio.Queue(BACKLOG_MAX)
        self._is_dropped = False

    def put(self, data: bytes) -> bool:
        """Queue the data and return True, or return False if the queue is full.

        A full queue ends the stream. The browser then reconnects by itself.
        """
        try:
            self._messages.put_nowait(data)
        except asyncio.QueueFull:
            self._is_dropped = True
        return not self._is_dropped

    async def get(self) -> bytes | None:
        """Return the next message, or None after the viewer was dropped."""
        return None if self._is_dropped else await self._messages.get()


class Viewers:
    def __init__(self) -> None:
        self._all: set[Viewer] = set()

    def __len__(self) -> int:
        return len(self._all)

    def publish(self, messages: Iterable[bytes]) -> None:
        """Send the messages to all viewers, joined into one chunk."""
        data = b"".join(messages)
        self._all = {viewer for viewer in self._all if viewer.put(data)}

    def add(self, first: Iterable[bytes]) -> Viewer:
        """Return a new viewer that gets the messages in ``first`` before all others.

        Raises TooManyViewers if VIEWERS_MAX are connected.
        """
        if len(self._all) >= VIEWERS_MAX:
            raise TooManyViewers
        viewer = Viewer()
        viewer.put(f"retry: {RECONNECT_AFTER_MS}\n\n".encode() + b"".join(first))
        self._all.add(viewer)
        return viewer

    async def read(self, viewer: Viewer) -> AsyncIterator[bytes]:
        """Yield the viewer's messages until it is dropped or disconnects."""
        try:
            while data := await viewer.get():
                yield data
        finally:
            self._all.discard(viewer)
