"""Run the gateway process, which relays the encrypted connections of clients to the balancer."""

import signal
import socket

from balancer.protocol.control.channel import Channel, Message
from balancer.protocol.net.delivery import describe_end_of_time
from balancer.protocol.net.keys.key_file import KeyFile, KeyFileError
from balancer.protocol.net.listener import CannotBind, Listener
from balancer.router.curve_gateway.gateway import Gateway
from balancer.system.process.descriptor_limit import raise_descriptor_limit
from balancer.system.process.event_loop import Loop
from balancer.system.process.parent_death import attach_to_launcher
from balancer.system.text.advice import WhereToSet, as_flag, spelling

CONNECTIONS_MAX = 10_000
DESCRIPTORS_PER_CONNECTION = 4
"""The descriptors that are reserved for each client. Its relay uses only 2, but the gateway must
reach its limit well before the balancer does, which may leave clients only half of its own."""
LAST_REFUSALS_S = 0.5
"""When the time limit of a shutdown is over, the balancer answers the remaining requests with
errors. The gateway keeps its clients connected this much longer, to pass those errors on."""


class GatewayProgram:
    """The gateway process for encrypted clients. It opens its port when the launcher sends the
    configuration, and serves until the launcher tells it to stop.
    """

    def __init__(self, launcher: socket.socket) -> None:
        self._loop = Loop()
        self._launcher = Channel(launcher, self._loop.selector, self._on_message, self._stop)
        self._gateway: Gateway | None = None
        self._is_stopping = False
        self._where: WhereToSet = as_flag

    def run(self) -> None:
        """Serve until the launcher says stop, and all clients have their last replies."""
        while not self._is_stopping or (self._gateway is not None and self._gateway.relays):
            self._loop.turn()

    def _on_message(self, message: Message) -> None:
        if message["op"] == "configure":
            self._where = spelling(message.get("is_embedded"))
            try:
                self._gateway = self._open(message)
            except (CannotBind, KeyFileError) as error:
                self._launcher.send({"op": "cannot_serve", "error": str(error)})
                self._stop()
        elif message["op"] == "pulse" and self._gateway is not None:
            self._launcher.send(message)
        elif message["op"] == "drain":
            self._drain()
        else:
            self._loop.after(message["timeout_s"] + LAST_REFUSALS_S, self._give_up_clients)
            self._stop()

    def _open(self, settings: Message) -> Gateway:
        descriptors = raise_descriptor_limit()
        connections_max = min(CONNECTIONS_MAX, descriptors // DESCRIPTORS_PER_CONNECTION)
        keys = KeyFile(settings["key"])
        listener = Listener(settings["bind"], option=self._where("bind"))
        keys.watch(self._loop.after, self._log)
        loop, directory = self._loop, settings["directory"]
        return Gateway(
            loop.selector, listener, directory, keys, connections_max, loop.after, self._log
        )

    def _drain(self) -> None:
        if self._gateway is not None:
            self._gateway.drain()

    def _give_up_clients(self) -> None:
        for relay in [*self._gateway.relays] if self._gateway else ():
            relay.close("" if relay.has_delivered else describe_end_of_time(self._where))

    def _log(self, text: str) -> None:
        self._launcher.send_log({"op": "log", "text": text})

    def _stop(self) -> None:
        self._is_stopping = True
        self._drain()


def main() -> None:
    launcher = attach_to_launcher()
    for number in (signal.SIGINT, signal.SIGTERM):
        # Ignore the signal: the launcher stops this process after the last replies have passed.
        signal.signal(number, signal.SIG_IGN)
    GatewayProgram(launcher).run()


if __name__ == "__main__":
    main()
