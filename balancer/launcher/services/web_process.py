"""Supervise the processes that serve HTTP."""

import contextlib
import socket

from balancer.control.channel import Message
from balancer.launcher.context import CANNOT_BIND, Fail, LauncherContext
from balancer.launcher.supervised_process import SupervisedProcess
from balancer.web.address import Address, CannotBind, listen, parse_address, send_listener


class WebProcess(SupervisedProcess):
    """A supervised web server.

    The launcher binds the address, so that connections wait while the process is replaced. Failures
    of the server do not affect the cluster. Only if it cannot listen or serve when the cluster
    starts, ``fail`` is called.
    """

    flag = ""
    """The option that sets the address."""
    stop_grace_s = 0.0
    """Time that the server gets to send its last responses."""

    def __init__(self, context: LauncherContext, address: str | None, fail: Fail) -> None:
        """``address`` is None if no such server is configured."""
        super().__init__(context, is_wanted=address is not None)
        self._address = address or ""
        self._fail = fail
        self._listener: socket.socket | None = None

    def configuration(self) -> Message:
        """Return what this server must know beside its address."""
        raise NotImplementedError

    def announcement(self, url: str) -> str:
        """Return the log line for a server that listens for the first time."""
        return f"on {url}"

    def start(self) -> None:
        """Bind the address at the first start, and start the process."""
        if self.is_wanted and self._listener is None:
            config = self._context.config
            is_protected = bool(config.tls_cert and config.token)
            try:
                address = parse_address(self._address, is_protected=is_protected)
                self._listener = listen(address, self.flag)
            except CannotBind as error:
                self._give_up(str(error))
        super().start()

    def stop(self) -> None:
        """Accept no more connections, and end the process."""
        if self._listener is not None:
            self._listener.close()
        self.ask_to_stop({"op": "stop"}, self.stop_grace_s if self.was_ever_ready else 0.0)

    def _on_started(self) -> None:
        assert self.process is not None
        assert self._listener is not None
        with contextlib.suppress(OSError):  # it has ended already, and ``reap`` will notice
            send_listener(self.process.connection, self._listener)
        config = self._context.config
        access = {
            "hosts": config.allowed_hosts.split(",") if config.allowed_hosts else [],
            "tls": [config.tls_cert, config.tls_key] if config.tls_cert else None,
            "token_file": config.token,
        }
        self.send({"op": "configure", **access, **self.configuration()})

    def _on_ready(self) -> None:
        if not self.was_ever_ready and self._listener is not None:
            origin = Address(*self._listener.getsockname()[:2]).origin
            self._log(self.announcement(f"{self._context.config.web_scheme}://{origin}/"))

    def _on_message(self, message: Message) -> None:
        match message:
            case {"op": "cannot_serve"} if not self.is_wanted:
                pass  # the cluster has ended while this process was starting
            case {"op": "cannot_serve", "error": error} if not self.was_ever_ready:
                self._give_up(str(error))
            case {"error": text} | {"text": text}:
                self._log(text, "warning")

    def _give_up(self, error: str) -> None:
        self.is_wanted = False
        self._fail(error, CANNOT_BIND)
