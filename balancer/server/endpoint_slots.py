"""Add workers to their pools and remove them as the configured worker addresses change."""

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.core.events import (
    SlotAdded,
    SlotRetired,
    SlotVacated,
    StartWorker,
    StopWorker,
    WorkerId,
)
from balancer.server.links.link import Link
from balancer.server.transport import Transport


class EndpointSlots:
    """Tells the scheduling core which externally started workers each pool has, by address.

    The core refuses requests for a pool without slots. A pool whose list can change therefore has
    a placeholder while none of its workers is connected: a slot that never gets a worker. Requests
    wait for it as for a worker that is starting. So has a pool whose worker is restarted by its
    supervisor, because the handler or the balancer has asked for that.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self.addresses: dict[str, str] = {}
        """By slot. An address is empty while an engine starts the worker."""
        self.pools: dict[str, PoolConfig] = {}
        """By slot."""
        self._changing_pools: set[str] = set()
        self._pools_with_placeholder: set[str] = set()
        self._ready: dict[WorkerId, str] = {}
        """The address of each worker that has got ready and is still connected."""
        self.restarting: dict[str, WorkerId] = {}
        """By slot: the worker that its supervisor restarts, until the next one is ready."""
        self.vacated: set[str] = set()
        """The slots whose worker finishes its requests or restarts, at the balancer's order."""
        self.configs: dict[str, Config] = {}
        """By slot: the options of its pool. The workers of an engine have no entry."""
        self.on_demand: set[str] = set()
        """The slots for which the core has asked an engine, until their worker is ready."""
        self._stopped: set[str] = set()
        """The slots whose idle worker was stopped, until a configuration has no address for them.
        One that the launcher has sent before it knew of the stop still has the address."""
        transport.add_action_listener(StartWorker, self._on_start)
        transport.add_action_listener(StopWorker, self._on_stop)

    def follow(self, config: Config) -> None:
        """Apply a configuration: connect to new addresses, and let the workers at removed ones
        finish their requests."""
        before = self.addresses
        endpoints = self._transport.links.endpoints
        self.addresses = {}
        self.pools = {}
        self.configs = {}
        # Add new workers first. If a pool had no worker in between, its waiting requests would be
        # refused.
        for pool in config.pools:
            if config.on is None:
                self.configs |= dict.fromkeys(pool.endpoint_slots, config.for_pool(pool))
            for slot, address in pool.endpoint_slots.items():
                if not address:
                    self._stopped.discard(slot)
                self.addresses[slot] = "" if slot in self._stopped else address
                self.pools[slot] = pool
                if slot not in before:
                    is_ours = config.on is not None
                    self._transport.emit(SlotAdded(slot, pool.name, is_ours=is_ours))
                if self.addresses[slot]:
                    endpoints.add(slot, address, pool.probe)
        self._changing_pools = {
            one.name for one in config.pools if one.endpoint_names is not None and not one.handler
        }
        self._update_placeholders()
        for slot, address in before.items():
            if address and not self.addresses.get(slot):
                endpoints.remove(slot)
            if slot not in self.addresses:
                self._stopped.discard(slot)
                self.on_demand.discard(slot)
                self._transport.emit(SlotRetired(slot))
            elif address and not self.addresses[slot]:
                self._vacate(slot)

    def _vacate(self, slot: str) -> None:
        """Give no more requests to a worker that an engine has taken out of its slot."""
        if linked := [worker for worker in self._transport.links.open if worker.slot == slot]:
            self._transport.emit(SlotVacated(max(linked, key=lambda one: one.incarnation)))

    def _on_start(self, action: StartWorker) -> None:
        if action.slot in self.addresses:
            self.on_demand.add(action.slot)

    def _on_stop(self, action: StopWorker) -> None:
        """Do not connect again to an idle worker that the core is about to release."""
        slot = action.worker.slot
        if self.addresses.get(slot):
            self.addresses[slot] = ""
            self._stopped.add(slot)
            self._transport.links.endpoints.remove(slot)

    def address_of(self, worker: WorkerId) -> str:
        """Return the address at which this worker is connected and ready, or an empty text."""
        return self._ready.get(worker, "")

    def addresses_in_use(self) -> list[str]:
        """Return the addresses of the workers that hold a request or may get one."""
        return list(self._ready.values())

    def ready_links(self) -> dict[str, Link]:
        """Return the links of the ready workers at endpoints, by slot."""
        links = self._transport.links.open
        return {
            one.slot: links[one] for one in self._ready if one in links and one.slot in self.configs
        }

    def on_ready(self, worker: WorkerId) -> None:
        link = self._transport.links.open.get(worker)
        if link is not None and worker.slot in self.addresses:
            self._ready[worker] = link.target.configured_address
            self.restarting.pop(worker.slot, None)
            self.on_demand.discard(worker.slot)
            self._update_placeholders()

    def await_restart(self, worker: WorkerId) -> None:
        """Let the pool's requests wait while a remote supervisor restarts this worker, at most for
        startup_timeout. Call this before ``on_gone``."""

        def give_up() -> None:
            if self.restarting.get(worker.slot) == worker:
                del self.restarting[worker.slot]
                self._update_placeholders()

        config = self.configs.get(worker.slot)
        # Only a worker with a key has a supervisor.
        if config is not None and config.key and worker in self._ready:
            self.restarting[worker.slot] = worker
            self._transport.after(config.startup_timeout_s, give_up)

    def set_vacated(self, slots: set[str]) -> None:
        self.vacated = slots
        self._update_placeholders()

    def on_gone(self, worker: WorkerId) -> None:
        """Forget a worker that was lost, killed or released."""
        if self._ready.pop(worker, None) is not None:
            self._update_placeholders()

    def _update_placeholders(self) -> None:
        ready = {one.slot for one in self._ready} - self.vacated
        served = {self.pools[slot].name for slot in ready if slot in self.pools}
        # A pool with a range starts a local worker instead, and would count a placeholder as one.
        pools = (self.pools[one] for one in {*self.restarting, *self.vacated} if one in self.pools)
        restarting = {pool.name for pool in pools if pool.workers_min is None}
        before = self._pools_with_placeholder
        wanted = (self._changing_pools | restarting) - served
        self._pools_with_placeholder = wanted
        for pool in sorted(wanted - before):
            self._transport.emit(SlotAdded(f"{pool}-0", pool))
        for pool in sorted(before - wanted):
            self._transport.emit(SlotRetired(f"{pool}-0"))
