"""Connect to the control socket of the cluster, and reconnect after a failure."""

import selectors
from collections.abc import Callable

from balancer.cli.top.model import EVENTS_MAX, Command, Model
from balancer.control.channel import Channel, Message
from balancer.control.queries import NotRunning, connect


class ClusterConnection:
    """Passes all messages to the model. Never blocks, and never has two status requests open."""

    def __init__(
        self, model: Model, selector: selectors.BaseSelector, clock: Callable[[], float]
    ) -> None:
        self._model = model
        self._selector = selector
        self._clock = clock
        self._channel: Channel | None = None

    def request_status(self) -> None:
        """Request the status. Connect first if there is no connection."""
        if self._channel is None:
            self._connect()
        if self._channel is not None and not self._model.is_waiting:
            self._model.on_status_requested(self._clock())
            self._channel.send({"op": "status"})

    def send_command(self, command: Command) -> None:
        if self._channel is not None:
            self._channel.send(command.message)

    def close(self) -> None:
        if self._channel is not None:
            self._channel.close()

    def _connect(self) -> None:
        try:
            connection = connect(self._model.name, timeout_s=0.0)
        except NotRunning as error:
            if isinstance(error.__cause__, TimeoutError):
                # The cluster exists but accepts no connections: its silence counts from now on.
                self._model.on_status_requested(self._clock())
            else:
                self._model.on_disconnected(self._clock())
            return
        self._channel = Channel(connection, self._selector, self._on_message, self._on_close)
        self._model.on_connected()
        self._channel.send({"op": "events", "last": EVENTS_MAX, "follow": True})

    def _on_message(self, message: Message) -> None:
        self._model.on_message(self._clock(), message)

    def _on_close(self) -> None:
        self._channel = None
        self._model.on_disconnected(self._clock())
