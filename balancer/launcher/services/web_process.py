"""Supervise the processes that serve HTTP."""

import contextlib
import socket
import time
from collections.abc import Callable

from balancer.control.channel import Message
from balancer.launcher.context import CANNOT_BIND, LauncherContext
from balancer.launcher.services.helper_process import HelperProcess
from balancer.process.restart_policy import DELAY_MAX_S
from balancer.web.address import Address, CannotBind, listen, parse_address, send_listener


class WebProcess(HelperProcess):
    """Start a web server, and restart it when it dies.

    The launcher binds the address, so that connections wait while the process is replaced. Failures
    of the server do not affect the cluster. Only if it cannot listen or serve when the cluster
    starts, ``fail`` is called. It takes the error and the exit code, and ends the cluster.
    """

    flag = ""
    """The option that sets the address."""

    def __init__(
        self, context: LauncherContext, address: str | None, fail: Callable[[str, int], None]
    ) -> None:
        """``address`` is None if no such server is configured."""
        super().__init__(context)
        self.restarts = 0
        self._address = address
        self._fail = fail
        self._listener: socket.socket | None = None
        self._was_ever_serving = False
        self._is_wanted = address is not None

    def configuration(self) -> Message:
        """Return what this server must know beside its address."""
        raise NotImplementedError

    def announcement(self, url: str) -> str:
        """Return the log line for a server that listens for the first time."""
        return f"on {url}"

    def start(self) -> None:
        """Bind the address if there is one, and start the process."""
        if not self._is_wanted or self._address is None:
            return
        access = self._access()
        if self._listener is None:
            is_protected = bool(access["tls"] and access["token_file"])
            try:
                address = parse_address(self._address, is_protected=is_protected)
                self._listener = listen(address, self.flag)
            except CannotBind as error:
                self._give_up(str(error))
                return
        super().start()
        if self._process is not None:
            with contextlib.suppress(OSError):  # it has ended already, and ``reap`` will notice
                send_listener(self._process.connection, self._listener)
            self.send({"op": "configure", **access, **self.configuration()})

    def _access(self) -> Message:
        config = self._context.config
        return {
            "hosts": config.allowed_hosts.split(",") if config.allowed_hosts else [],
            "tls": [config.tls_cert, config.tls_key] if config.tls_cert else None,
            "token_file": config.token,
        }

    def send(self, message: Message) -> None:
        """Send a message to the server if it runs."""
        if self._channel is not None:
            self._channel.send(message)

    def close(self) -> None:
        """Accept no more connections, and do not restart the process."""
        super().close()
        if self._listener is not None:
            self._listener.close()

    def _delay_restart(self, trouble: str, delay_s: float | None) -> float:
        delay_s = DELAY_MAX_S if delay_s is None else delay_s
        self.restarts += 1
        when = f"in {delay_s:.1f} s" if delay_s else "at once"
        self._log(f"{trouble}; restarting {when}, the cluster goes on", "warning")
        return delay_s

    def _receive(self, message: Message) -> None:
        match message:
            case {"op": "serving" | "cannot_serve"} if not self._is_wanted:
                pass  # the cluster has ended while this process was starting
            case {"op": "serving"}:
                self._ready_since = time.monotonic()
                if not self._was_ever_serving:
                    url = f"{self._context.config.web_scheme}://{self._origin()}/"
                    self._log(self.announcement(url), "info")
                self._was_ever_serving = True
            case {"op": "cannot_serve", "error": error} if not self._was_ever_serving:
                self._give_up(str(error))
            case {"error": text} | {"text": text}:
                self._log(text, "warning")

    def _origin(self) -> str:
        assert self._listener is not None
        return Address(*self._listener.getsockname()[:2]).origin

    def _give_up(self, error: str) -> None:
        self._is_wanted = False
        self._fail(error, CANNOT_BIND)
