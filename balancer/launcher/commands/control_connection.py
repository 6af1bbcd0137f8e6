"""Connections to the control socket, and the queries to the balancer that answer them."""

import socket
import time
from collections import deque
from collections.abc import Callable

from balancer.control.channel import Channel, Message
from balancer.launcher.commands.event_feed import Record
from balancer.launcher.services.balancer_process import BalancerProcess
from balancer.process.event_loop import Alarm, Loop

LINE_BYTES_MAX = 64 * 1024
BACKLOG_BYTES_MAX = 4 * 1024 * 1024
"""The status of a thousand workers is below 1 MiB."""
REQUESTS_MAX = 100
"""Most requests that a client may send ahead of the first reply. With more it is disconnected."""
BALANCER_TIMEOUT_S = 1.0
BALANCER_PACE_S = 0.02
"""Shortest interval between two queries to the balancer, however many clients wait for one."""

Reply = Callable[[Message], None]


class ControlConnection:
    """One client of the control socket. Its next request is handled after the previous one was
    answered."""

    def __init__(
        self,
        connection: socket.socket,
        loop: Loop,
        on_request: Callable[["ControlConnection", Message], None],
        on_gone: Callable[["ControlConnection"], None],
    ) -> None:
        self.is_following = False
        self._on_request = on_request
        self._on_gone = on_gone
        self._requests: deque[Message] = deque()
        self._is_waiting = False
        self._is_handling = False
        self._channel = Channel(
            connection,
            loop.selector,
            self._on_message,
            self._on_close,
            line_bytes_max=LINE_BYTES_MAX,
            backlog_bytes_max=BACKLOG_BYTES_MAX,
        )

    def send_event(self, record: Record) -> None:
        """Send an event. Events that the client is too slow to read are dropped and counted."""
        self._channel.send_log({"op": "event", **record})

    def answer(self, message: Message | None) -> None:
        """Finish the current request, with a reply unless ``message`` is None, and handle the next
        one."""
        if message is not None:
            self._channel.send(message)
        self._is_waiting = False
        self._handle_next()

    def close(self) -> None:
        self._channel.close()

    def _on_message(self, request: Message) -> None:
        self._requests.append(request)
        if len(self._requests) > REQUESTS_MAX:
            self.close()
        elif len(self._requests) == 1:
            self._handle_next()

    def _handle_next(self) -> None:
        if self._is_handling:
            return  # answered immediately: the outer call continues
        self._is_handling = True
        while self._channel.is_open and self._requests and not self._is_waiting:
            self._is_waiting = True
            self._on_request(self, self._requests.popleft())
        self._is_handling = False

    def _on_close(self) -> None:
        self._requests.clear()
        self._on_gone(self)


class BalancerQueries:
    """Send queries to the balancer, one at a time and at a limited rate.

    Equal queries share one answer. A query that is not answered in time gets a reply that has only
    ``op``.
    """

    def __init__(self, loop: Loop, balancer: BalancerProcess) -> None:
        self._loop = loop
        self._balancer = balancer
        self._waiting: deque[tuple[Message, list[Reply]]] = deque()
        self._replies: list[Reply] | None = None
        self._number = 0
        self._alarm = Alarm(loop)
        """Due when the next query may be sent, or when the current one has taken too long."""
        self._sent_at = float("-inf")

    def ask(self, query: Message, reply: Reply) -> None:
        """Queue a query. ``reply`` is called once, with the answer."""
        for other, replies in self._waiting:
            if other == query:
                replies.append(reply)
                return
        self._waiting.append((query, [reply]))
        self._schedule_next()

    def on_answer(self, number: int, answer: Message) -> None:
        """Pass the balancer's answer, or the empty reply after a timeout, to all callbacks that
        wait for it."""
        if number != self._number or self._replies is None:
            return
        replies, self._replies = self._replies, None
        self._alarm.cancel()
        for reply in replies:
            reply(answer)
        self._schedule_next()

    def _schedule_next(self) -> None:
        if self._waiting and self._replies is None and self._alarm.due_at is None:
            rest_s = self._sent_at + BALANCER_PACE_S - time.monotonic()
            self._alarm.set(max(0.0, rest_s), self._send_next)

    def _send_next(self) -> None:
        query, self._replies = self._waiting.popleft()
        self._sent_at = time.monotonic()
        self._number += 1
        number, silence = self._number, {"op": query["op"]}
        if self._balancer.process is None:
            self.on_answer(number, silence)
            return
        self._alarm.set(BALANCER_TIMEOUT_S, lambda: self.on_answer(number, silence))
        self._balancer.send({**query, "id": number})
