"""Send the status and the events of the cluster to all viewers (browsers that show the dashboard's
page), as server-sent events. A viewer that reads too slowly is disconnected."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterable
from dataclasses import asdict
from typing import Any

from balancer.protocol.control.channel import Message
from balancer.protocol.control.log_events import RecentEvents
from balancer.protocol.control.readiness import why_not_ready
from balancer.web.dashboard.cluster_watcher import Watcher
from balancer.web.dashboard.recent_history import FEED_MAX, RecentHistory

VIEWERS_MAX = 24
BACKLOG_MAX = 64
"""The most unread messages that a viewer may have before it is disconnected. Events are sent in
batches and the status is polled at a limited rate, so filling the backlog takes more than two
seconds, even under the heaviest load."""
RECONNECT_AFTER_MS = 1000
EVENT_BATCH_S = 0.05
"""Events are collected for this long and sent together, so that a burst becomes one message."""


class TooManyViewers(Exception):
    """Raised for a new viewer while VIEWERS_MAX are connected."""


def encode(name: str, data: Message) -> bytes:
    """Encode one server-sent event. The data fits into a single ``data:`` line, because encoded
    JSON contains no line feeds."""
    return f"event: {name}\ndata: {json.dumps(data, separators=(',', ':'))}\n\n".encode()


Viewer = asyncio.Queue[bytes]
"""The unread messages of one connected browser."""


class Viewers:
    """The browsers that are connected to the event stream."""

    def __init__(self) -> None:
        self._all: set[Viewer] = set()

    def publish(self, messages: Iterable[bytes]) -> None:
        """Send the messages to all viewers, joined into one chunk. Drop each viewer whose queue is
        full, which ends its stream. The browser then reconnects by itself."""
        data = b"".join(messages)
        self._all = {viewer for viewer in self._all if not viewer.full()}
        for viewer in self._all:
            viewer.put_nowait(data)

    def add(self, first: Iterable[bytes]) -> Viewer:
        """Register a browser for live updates, and return its queue. The queue begins with the
        messages in ``first``.

        Raises TooManyViewers if VIEWERS_MAX are connected.
        """
        if len(self._all) >= VIEWERS_MAX:
            raise TooManyViewers
        viewer = Viewer(BACKLOG_MAX)
        viewer.put_nowait(f"retry: {RECONNECT_AFTER_MS}\n\n".encode() + b"".join(first))
        self._all.add(viewer)
        return viewer

    async def read(self, viewer: Viewer) -> AsyncIterator[bytes]:
        """Yield the messages for one browser until it disconnects or is dropped as too slow."""
        try:
            while viewer in self._all:
                yield await viewer.get()
        finally:
            self._all.discard(viewer)


class LiveState:
    """Stores each status and event of the cluster, and sends it to all connected browsers."""

    def __init__(self, cluster: str, *, is_admin: bool, hides_errors: bool) -> None:
        """Prepare to watch the named cluster. With ``is_admin`` the page shows its buttons for
        actions."""
        loop = asyncio.get_running_loop()
        self.history = RecentHistory(loop.time, time.time, hides_errors=hides_errors)
        self.viewers = Viewers()
        self.watcher = Watcher(
            cluster,
            on_status=self._on_status,
            on_event=self._on_event,
            on_replay=self.history.start_replay,
            on_silence=self._on_silence,
        )
        self._cluster = cluster
        self._is_admin = is_admin
        self._loop = loop
        self._events = RecentEvents(FEED_MAX)
        """The events that are not sent yet. The page would not keep more of a burst than these."""

    def add_viewer(self) -> Viewer:
        """Register a browser and return its queue, which begins with the recent history and the
        current state.

        Raises TooManyViewers if the limit is reached.
        """
        # Send the pending events to the existing viewers first. The new viewer gets them as part of
        # the history, and must not get them twice.
        self._send_events()
        past = {"points": self.history.points, "events": list(self.history.feed)}
        return self.viewers.add([encode("past", past), self._state(None)])

    def _on_status(self, status: Message) -> None:
        point = self.history.record_status(status)
        self.viewers.publish([self._state(asdict(point) if point else None)])

    def _on_silence(self) -> None:
        self.history.record_silence()
        self.viewers.publish([self._state(None)])

    def _on_event(self, record: Message) -> None:
        event = self.history.record_event(record)
        if event is None:
            return
        if not self._events:
            self._loop.call_later(EVENT_BATCH_S, self._send_events)
        self._events.append(event)

    def _send_events(self) -> None:
        if self._events:
            self.viewers.publish(encode("event", event) for event in self._events)
            self._events = RecentEvents(FEED_MAX)

    def _state(self, point: dict[str, Any] | None) -> bytes:
        status = self.history.last_known
        state = {
            "name": self._cluster,
            "answers": self.history.answers,
            "admin": self._is_admin,
            "now": time.time(),
            "status": status,
            "not_ready": why_not_ready(status) if status else "",
            "point": point,
            "latest": self.history.latest,
        }
        return encode("state", state)
