"""Pass what the watcher reports to the history and to all viewers of the page."""

import asyncio
import time
from dataclasses import asdict
from typing import Any

from balancer.control.channel import Message
from balancer.web.dashboard.cluster_watcher import Watcher
from balancer.web.dashboard.event_stream import Viewer, Viewers, encode
from balancer.web.dashboard.recent_history import FEED_MAX, RecentHistory

EVENT_BATCH_S = 0.05
"""Events are collected for this long and sent together, so that a burst becomes one message."""


class LiveState:
    def __init__(self, cluster: str, *, is_admin: bool) -> None:
        """With ``is_admin`` the page shows its buttons for actions."""
        loop = asyncio.get_running_loop()
        self.history = RecentHistory(loop.time, time.time)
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
        self._events: list[Message] = []

    def add_viewer(self) -> Viewer:
        """Return a new viewer. Its first message contains the last minutes.

        Raises TooManyViewers if the limit is reached.
        """
        # Pending events go to the present viewers only: the first message contains them already.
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
            # The page shows at most as many events as the feed holds.
            self.viewers.publish(encode("event", event) for event in self._events[-FEED_MAX:])
            self._events.clear()

    def _state(self, point: dict[str, Any] | None) -> bytes:
        state = {
            "name": self._cluster,
            "answers": self.history.answers,
            "admin": self._is_admin,
            "now": time.time(),
            "status": self.history.last_known,
            "point": point,
        }
        return encode("state", state)
