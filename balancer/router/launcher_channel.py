"""The balancer's end of its channel to the launcher."""

import selectors
import socket
from collections.abc import Callable, Iterable
from typing import cast

from balancer.protocol.control.balancer_protocol import (
    AboutWorker,
    AddSlot,
    Command,
    LogLine,
    Pulse,
    RemoveSlot,
    Report,
    RetireSlot,
    SpareSlot,
    VacateSlot,
)
from balancer.protocol.control.channel import Channel, Message
from balancer.protocol.vocabulary import WorkerId
from balancer.router.core import events as ev
from balancer.router.reports.log_messages import LogMessage

PERSIST_ONCE_ID_TIMEOUT_S = 0.25
"""How long the balancer waits for the launcher to take the id of a ``once`` request, which must run
at most once. After one such wait has failed, the balancer does not wait again: it sends no ``once``
request with an id to a worker until the launcher reads its channel again."""


class LauncherChannel:
    """Sends the balancer's reports to the launcher, and passes each message of the launcher to
    ``on_command``. It also answers the launcher's heartbeat, the ``pulse``."""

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
        """True if the id of the latest ``once`` request could not be sent, because the launcher did
        not read its channel."""

    def send(self, report: Report) -> None:
        self._channel.send(report)

    def log(self, messages: Iterable[LogMessage]) -> None:
        """Send messages to the launcher, which writes the log. While the launcher is far behind
        with reading, the messages are dropped and only counted."""
        for message in messages:
            line: LogLine = {
                "op": "log" if message.is_logged else "event",
                "level": message.level,
                "text": message.text,
                "fields": message.fields,
            }
            self._channel.send_log(line, is_important=message.is_about_workers)

    def persist_once_id(self, name: bytes) -> bool:
        """Let the launcher store the hashed id of an at-most-once request, so that it survives a
        crash of the balancer. Return False if the launcher does not read."""
        timeout_s = 0.0 if self._is_blocked else PERSIST_ONCE_ID_TIMEOUT_S
        # First send what is already queued. If the launcher does not read, the id is not added,
        # because the channel's queue has a limited size.
        self._is_blocked = not self._channel.flush(timeout_s)
        if not self._is_blocked:
            self.send({"op": "once", "name": name.hex()})
            self._is_blocked = not self._channel.flush(timeout_s)
        return not self._is_blocked

    def finish(self, timeout_s: float) -> None:
        """Send the queued messages, waiting at most ``timeout_s``, and close the channel."""
        self._channel.finish(timeout_s)

    def _receive(self, decoded: Message) -> None:
        # The message is not validated, because mypy has checked the code that sends it.
        message = cast(Command | Pulse, decoded)
        if message["op"] == "pulse":
            self._channel.send(message)
        self._on_command(message)


def slot_event(command: AddSlot | RemoveSlot | RetireSlot | SpareSlot | VacateSlot) -> ev.Event:
    """Convert a launcher command that changes a slot into an event for the core."""
    match command["op"]:
        case "add":
            return ev.SlotAdded(command["slot"], command["pool"])
        case "retire":
            return ev.SlotRetired(command["slot"])
        case "vacate":
            return ev.SlotVacated(worker_of(command))
        case "removed":
            return ev.SlotRemoved(command["slot"], command.get("keeps_trying", False))
        case "spare":
            return ev.SlotSpare(command["slot"], command["pool"], command["is_free"])


def worker_of(message: AboutWorker) -> WorkerId:
    """Return the ``WorkerId`` of the worker process that a message names."""
    return WorkerId(message["slot"], message["incarnation"])
