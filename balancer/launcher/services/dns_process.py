"""Supervise the process that looks up the names of ``dns://`` endpoints."""

import time
from collections.abc import Callable

from balancer.config.addresses import check_is_local
from balancer.control.channel import Message
from balancer.launcher.context import LauncherContext
from balancer.launcher.services.helper_process import HelperProcess
from balancer.process.restart_policy import DELAY_MAX_S


class DnsProcess(HelperProcess):
    """Call ``on_change`` when a name has new addresses. The process starts with the first name."""

    name = "dns"
    module = "balancer.launcher.services.dns_lookups"

    def __init__(self, context: LauncherContext, on_change: Callable[[], None]) -> None:
        super().__init__(context)
        self._lists = context.endpoints
        self._on_change = on_change

    def start(self) -> None:
        """Tell the process which names there are now. Start it first if it is needed."""
        is_absent = self.pid is None and self._restart_alarm.due_at is None
        if is_absent and self._is_wanted and self._lists.dns_names:
            super().start()
        if self._channel is not None:
            names = {name: self._lists.found.get(name, []) for name in self._lists.dns_names}
            self._channel.send({"op": "follow", "names": names})

    def _receive(self, message: Message) -> None:
        self._ready_since = self._ready_since or time.monotonic()
        name = message["name"]
        if name not in self._lists.dns_names:
            return
        if error := message.get("error") or self._refusal(message["addresses"]):
            kept = _addresses(len(self._lists.found.get(name, ())))
            self._log(f"cannot look up {name} ({error}); it keeps its {kept}", "warning")
            return
        self._log(f"{name} has {_addresses(len(message['addresses']))}")
        self._lists.set_found(name, message["addresses"])
        self._on_change()

    def _refusal(self, addresses: list[str]) -> str:
        try:
            for address in addresses if self._context.config.key is None else ():
                check_is_local(address)
        except ValueError as error:
            return str(error)
        return ""

    def _delay_restart(self, trouble: str, delay_s: float | None) -> float:
        self._log(f"{trouble}; restarting, and the endpoints stay as they are", "warning")
        return DELAY_MAX_S if delay_s is None else delay_s


def _addresses(number: int) -> str:
    return f"{number} address{'es' * (number != 1)}"
