"""The balancer's end of its channel to the launcher."""

import selectors
import socket
from collections.abc import Callable, Iterable
from typing import cast

from balancer.control.balancer_protocol import AboutWorker, Command, LogLine, Pulse, Report
from balancer.control.channel import Channel, Message
from balancer.core.events import WorkerId
from balancer.server.reports.log_messages import LogMessage

PERSIST_ONCE_ID_TIMEOUT_S = 0.25
"""How long to wait for the launcher to store the id of a ``once`` request. This is waited only
once: if the launcher does not read, further such requests are refused immediately until it reads
again."""


class LauncherChannel:
    """Sends reports to the launcher, answers its heartbeat, and passes on all its messages."""

    def __init__(
        self,
        connection: socket.socket,
        selector: selectors.BaseSelector,
        on_command: Callable[[Command | Pulse], None],
        on_close: Callable[[], None],
    ) -> None:
        self._channel = Channel(connection, selector, self._receive, on_close)
        self._on_command = on_command
        self._is_blocked = False
        """True if the launcher did not read the latest id of a ``once`` request."""

    def send(self, report: Report) -> None:
        self._channel.send(report)

    def log(self, messages: Iterable[LogMessage]) -> None:
        """Send lines for the log. They are dropped and counted while the launcher is far behind."""
        for message in messages:
            line: LogLine = {
                "op": "log" if message.is_logged else "event",
                "level": message.level,
                "text": message.text,
                "fields": message.fields,
            }
            self._channel.send_log(line)

    def persist_once_id(self, name: bytes) -> bool:
        """Let the launcher store the hashed id of an at-most-once request, so that it survives a
        crash of the balancer. Return False if the launcher does not read."""
        timeout_s = 0.0 if self._is_blocked else PERSIST_ONCE_ID_TIMEOUT_S
        # Do not queue more while the launcher does not read, because the backlog is limited.
        self._is_blocked = not self._channel.flush(timeout_s)
        if not self._is_blocked:
            self.send({"op": "once", "name": name.hex()})
            self._is_blocked = not self._channel.flush(timeout_s)
        return not self._is_blocked

    def finish(self, timeout_s: float) -> None:
        """Send what is queued, wait at most ``timeout_s``, then close."""
        self._channel.finish(timeout_s)

    def _receive(self, decoded: Message) -> None:
        message = cast(Command | Pulse, decoded)  # mypy has checked its sender
        if message["op"] == "pulse":
            self._channel.send(message)
        self._on_command(message)


def worker_of(message: AboutWorker) -> WorkerId:
    """Return the core's id of the worker process that a message names."""
    return WorkerId(message["slot"], message["incarnation"])
