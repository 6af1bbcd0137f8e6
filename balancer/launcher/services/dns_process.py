"""The launcher's side of the DNS process: tell it the names, and apply their addresses."""

from collections.abc import Callable

from balancer.config.addresses import check_is_local
from balancer.launcher.context import LauncherContext
from balancer.launcher.supervised_process import SupervisedProcess
from balancer.protocol.control.channel import Message
from balancer.system.text.number_format import plural


class DnsProcess(SupervisedProcess[Message, Message]):
    """The supervised process for DNS look-ups. It starts with the first ``dns://`` endpoint."""

    name = "dns"
    module = "balancer.launcher.services.dns_lookups"
    effect_of_restart = "and the endpoints stay as they are"

    def __init__(self, context: LauncherContext, on_change: Callable[[], None]) -> None:
        """Prepare the DNS look-up process. ``on_change`` is called when a name has new
        addresses."""
        super().__init__(context)
        self._lists = context.endpoints
        self._on_change = on_change

    def update(self) -> None:
        """Send the current ``dns://`` names to the process, and start it if it is needed."""
        if self.process is None:
            self.start()
        else:
            self._on_started()

    def start(self) -> None:
        if self._lists.dns_names:
            super().start()

    def _on_started(self) -> None:
        names = {name: self._lists.found.get(name, []) for name in self._lists.dns_names}
        self.send({"op": "follow", "names": names})

    def _on_message(self, message: Message) -> None:
        name = message["name"]
        if not (ports := self._lists.dns_names.get(name)):
            return
        shown = f"{name}:{ports[0]}" if len(ports) == 1 else name
        if error := message.get("error") or self._refusal(message["addresses"], ports[0]):
            kept = plural(len(self._lists.found.get(name, ())), "address", "addresses")
            self._log(
                f"cannot look up {shown} ({error}); the cluster keeps the {kept} that it had for "
                "this name",
                "warning",
            )
            return
        self._log(f"{shown} has {plural(len(message['addresses']), 'address', 'addresses')}")
        self._lists.set_found(name, message["addresses"])
        self._on_change()

    def _refusal(self, addresses: list[str], port: int) -> str:
        try:
            for address in addresses if self._context.config.key is None else ():
                check_is_local(f"{address}:{port}")
        except ValueError as error:
            return str(error)
        return ""
