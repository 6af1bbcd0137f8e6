"""Tell the balancer whether to expect a worker in a slot, and remember what a new balancer must be
told again.

These are the messages about a slot:

    message  the balancer then
    add      lets requests wait for the slot's worker
    removed  lets no request wait for the slot's worker, except items while the slot keeps trying
    retire   lets the worker finish its requests, and then removes the slot
    vacate   lets the worker finish its requests, and lets others wait for the next worker
    spare    asks for a worker when a request needs one

A slot *keeps trying* if its processes fail to start and the launcher goes on starting new ones.

The slot's state (``slot_states.py``) nearly always shows which message a restarted balancer needs.
The exception is a slot that is removed until boot (``worker_slot.py``): the balancer expects no
worker there until a process has loaded its handler, although the slot may keep starting processes.
This class remembers that until it sends ``add`` or ``spare``. ``WorkerSlot`` decides when each
message is sent.
"""

from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.slot_processes import SlotIdentity


class SlotAnnouncements:
    """What the balancer was told about one slot."""

    def __init__(self, slot: SlotIdentity, context: LauncherContext) -> None:
        self._slot = slot
        self._context = context
        self.is_removed_until_boot = False
        """True if the balancer must let no request wait for this slot until one of the slot's
        processes has loaded its handler."""

    def add(self) -> None:
        self.is_removed_until_boot = False
        slot = self._slot
        self._context.send_to_balancer({"op": "add", "slot": slot.name, "pool": slot.pool})

    def remove(self, *, keeps_trying: bool = False) -> None:
        self._context.send_to_balancer(
            {"op": "removed", "slot": self._slot.name, "keeps_trying": keeps_trying}
        )

    def remove_until_boot(self) -> None:
        """Tell the balancer to expect no worker, although the slot keeps trying to start one. Do
        nothing if the balancer has been told already.
        """
        if not self.is_removed_until_boot:
            self.is_removed_until_boot = True
            self.remove(keeps_trying=True)

    def keep_removed(self) -> None:
        """Remember that no worker is expected in this slot, so that a new balancer can be told.
        Send nothing, because the running balancer knows it already.
        """
        self.is_removed_until_boot = True

    def retire(self) -> None:
        self._context.send_to_balancer({"op": "retire", "slot": self._slot.name})

    def vacate(self, incarnation: int) -> None:
        self._context.send_to_balancer(
            {"op": "vacate", "slot": self._slot.name, "incarnation": incarnation}
        )

    def offer(self, *, is_free: bool) -> None:
        """Tell the balancer that the slot is spare: it stays empty until the balancer needs another
        worker and asks for one. ``is_free`` is False while the slot's previous process is still
        exiting.
        """
        self.is_removed_until_boot = False
        slot = self._slot
        self._context.send_to_balancer(
            {"op": "spare", "slot": slot.name, "pool": slot.pool, "is_free": is_free}
        )
