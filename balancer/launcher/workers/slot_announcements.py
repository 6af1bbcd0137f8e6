"""Tell the balancer whether to expect a worker in a slot, and remember what must be said again.

    message  the balancer then
    add      lets requests wait for the slot's worker
    removed  lets none wait for it
    retire   lets the worker finish its requests, and then removes the slot
    vacate   lets the worker finish its requests, and lets others wait for the next worker
    spare    asks for a worker when a request needs one

A slot's state nearly always says which of these holds. The exception is a slot that is *removed
until boot*: its state does not show that no worker is expected. That ends with ``add`` or
``spare``. ``WorkerSlot`` decides when each message is sent.
"""

from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.slot_processes import SlotIdentity


class SlotAnnouncements:
    """What the balancer was told about one slot."""

    def __init__(self, slot: SlotIdentity, context: LauncherContext) -> None:
        self._slot = slot
        self._context = context
        self._is_removed_until_boot = False

    @property
    def is_removed_until_boot(self) -> bool:
        """True if the balancer must not wait for this worker until a process of it has booted."""
        return self._is_removed_until_boot

    def add(self) -> None:
        self._is_removed_until_boot = False
        slot = self._slot
        self._context.send_to_balancer({"op": "add", "slot": slot.name, "pool": slot.pool})

    def remove(self) -> None:
        self._context.send_to_balancer({"op": "removed", "slot": self._slot.name})

    def remove_until_boot(self) -> None:
        """Remove a slot that goes on starting processes, unless that was done already."""
        if not self._is_removed_until_boot:
            self._is_removed_until_boot = True
            self.remove()

    def keep_removed(self) -> None:
        """Remember for a new balancer that no worker is expected. The present one knows it."""
        self._is_removed_until_boot = True

    def retire(self) -> None:
        self._context.send_to_balancer({"op": "retire", "slot": self._slot.name})

    def vacate(self, incarnation: int) -> None:
        self._context.send_to_balancer(
            {"op": "vacate", "slot": self._slot.name, "incarnation": incarnation}
        )

    def offer(self, *, is_free: bool) -> None:
        """Say that the slot is spare. It is not free while its last process still exits."""
        self._is_removed_until_boot = False
        slot = self._slot
        self._context.send_to_balancer(
            {"op": "spare", "slot": slot.name, "pool": slot.pool, "is_free": is_free}
        )
