"""Add workers to their pools and remove them as the configured worker addresses change.

The workers at these addresses were started by the user, or by the engine on Dask.
"""

from collections.abc import Container
from time import monotonic

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.protocol.vocabulary import WorkerId
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.links.link import Link
from balancer.router.transport import Transport


class EndpointSlots:
    """Tells the core which slots each pool has for workers at endpoints.

    The core refuses the requests for a pool that has no slots. In two situations, such requests
    should wait instead: the user can change the pool's list of endpoints at run time, or a worker
    of the pool is being restarted by its supervisor. While such a pool has no ready worker, it gets
    a *placeholder*: a slot that never gets a worker. Requests wait for the placeholder as they
    would for a worker that is starting.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self.addresses: dict[str, str] = {}
        """The configured address of each slot's worker. The address is empty while an engine has
        not started a worker for the slot yet."""
        self.pools: dict[str, PoolConfig] = {}
        """The configuration of the pool that each slot belongs to."""
        self._handlers: dict[str, set[str]] = {}
        """The handlers that each pool has had. A reload cannot change the handler of a remote
        worker, so the worker may keep a former one until the user has deployed it again."""
        self._changing_pools: set[str] = set()
        """The names of the pools whose list of endpoints can change while the cluster runs."""
        self._pools_with_placeholder: set[str] = set()
        self._ready: dict[WorkerId, str] = {}
        """The address of each worker at an endpoint that has become ready and is still
        connected."""
        self.restarting: dict[str, WorkerId] = {}
        """The workers that their supervisors are restarting, by slot. An entry stays until the
        slot's next worker is ready, or until ``startup_timeout`` has passed."""
        self.vacated: set[str] = set()
        """The slots whose worker gets no new requests because the balancer is restarting it. The
        worker is either finishing its requests or starting again."""
        self.configs: dict[str, Config] = {}
        """The options that apply to each slot's pool, by slot. Slots whose workers an engine starts
        have no entry."""
        self.on_demand: set[str] = set()
        """The slots in which the core has asked for a new worker, which an engine is to start. A
        slot is removed from this set when its worker is ready."""
        self._stopped: set[str] = set()
        """The slots whose worker the core has stopped because it was idle. The launcher may have
        sent a configuration before it heard of the stop, with the stopped worker's address still in
        it. So the address of such a slot is ignored until a configuration arrives that has none for
        it."""
        self._loading: set[str] = set()
        """The slots in which an engine or a remote supervisor has a process that is loading."""
        self._loading_since: dict[str, float] = {}
        transport.add_action_listener(act.StartWorker, self._on_start)
        transport.add_action_listener(act.StopWorker, self._on_stop)

    def configure(self, config: Config) -> None:
        """Apply a configuration: connect to the addresses that are new, and let the workers at
        removed addresses finish their requests."""
        before = self.addresses
        endpoints = self._transport.links.endpoints
        self.addresses = {}
        self.pools = {}
        self.configs = {}
        # Add the new slots before the old ones are removed. If a pool had no slot in between, the
        # core would refuse its waiting requests.
        is_ours = config.on is not None  # the launcher starts the workers on Dask
        self._handlers = {
            pool.name: {pool.handler, *self._handlers.get(pool.name, ())}
            for pool in config.pools
            if pool.handler and not is_ours
        }
        for pool in config.pools:
            if not is_ours:
                self.configs |= dict.fromkeys(pool.endpoint_slots, config.for_pool(pool))
            for slot, address in pool.endpoint_slots.items():
                if not address:
                    self._stopped.discard(slot)
                self.addresses[slot] = "" if slot in self._stopped else address
                self.pools[slot] = pool
                if slot not in before:
                    self._transport.emit(ev.SlotAdded(slot, pool.name, is_ours=is_ours))
                if self.addresses[slot]:
                    endpoints.add(slot, address, pool.probe or is_ours)
        self._changing_pools = {
            pool.name
            for pool in config.pools
            if pool.endpoint_names is not None and not pool.handler
        }
        self._update_placeholders()
        for slot, address in before.items():
            if address and not self.addresses.get(slot):
                endpoints.remove(slot)
            if slot not in self.addresses:
                self._stopped.discard(slot)
                self.on_demand.discard(slot)
                self._transport.emit(ev.SlotRetired(slot))
            elif address and not self.addresses[slot]:
                self._vacate(slot)

    def _vacate(self, slot: str) -> None:
        """Tell the core to give no more requests to the newest worker of this slot, because the
        configuration has no address for the slot any more. The slot itself stays."""
        if linked := [worker for worker in self._transport.links.open if worker.slot == slot]:
            self._transport.emit(ev.SlotVacated(max(linked, key=lambda one: one.incarnation)))

    def _on_start(self, action: act.StartWorker) -> None:
        if action.slot in self.addresses:
            self.on_demand.add(action.slot)

    def _on_stop(self, action: act.StopWorker) -> None:
        """Stop reconnecting to an idle worker that the core has decided to stop. The core is about
        to disconnect from the worker, and the balancer would otherwise connect again."""
        slot = action.worker.slot
        if self.addresses.get(slot):
            self.addresses[slot] = ""
            self._stopped.add(slot)
            self._transport.links.endpoints.remove(slot)

    def why_unfit(self, slot: str, handler: str) -> str:
        """Return why a worker that names this handler must not serve in this slot, or an empty text
        if it may. It may if it or its pool names no handler."""
        pool = self.pools.get(slot)
        if not handler or pool is None or pool.name not in self._handlers:
            return ""
        if any(_is_same_handler(handler, one) for one in self._handlers[pool.name]):
            return ""
        return f"it runs {handler}, not {pool.handler}: check its address"

    def address_of(self, worker: WorkerId) -> str:
        """Return the endpoint at which this worker is connected and ready, or an empty text."""
        return self._ready.get(worker, "")

    def addresses_in_use(self) -> list[str]:
        """Return the endpoints of the workers that hold a request or may get one."""
        return list(self._ready.values())

    def ready_links(self) -> dict[str, Link]:
        """Return the connections to the ready workers at endpoints, by slot. Workers that an engine
        has started are left out."""
        links = self._transport.links.open
        return {
            worker.slot: links[worker]
            for worker in self._ready
            if worker in links and worker.slot in self.configs
        }

    def on_ready(self, worker: WorkerId) -> None:
        link = self._transport.links.open.get(worker)
        if link is not None and worker.slot in self.addresses:
            self._ready[worker] = link.target.configured_address
            self.restarting.pop(worker.slot, None)
            self.on_demand.discard(worker.slot)
            self._loading_since.pop(worker.slot, None)
            self._update_placeholders()

    def await_restart(self, worker: WorkerId) -> None:
        """Let the pool's requests wait while a remote supervisor restarts this worker, at most for
        ``startup_timeout``. Call this before ``on_gone``, because it acts only on a worker that is
        still recorded as ready."""

        def give_up() -> None:
            if self.restarting.get(worker.slot) == worker:
                del self.restarting[worker.slot]
                self._update_placeholders()

        config = self.configs.get(worker.slot)
        # A remote worker runs under a supervisor only if it was started with a key file
        # (``--key``). For any other worker, the balancer cannot count on a restart.
        if config is not None and config.key and worker in self._ready:
            self.restarting[worker.slot] = worker
            self._transport.after(config.startup_timeout_s, give_up)

    def on_unusable(self, slot: str, *, is_loading: bool) -> None:
        """Record that the remote worker of this slot cannot be used now. ``is_loading`` says that
        the reason may be a process that is still starting. The slot is reported to the core as
        loading for at most ``startup_timeout``."""
        if (config := self.configs.get(slot)) is not None:
            if is_loading:
                since = self._loading_since.setdefault(slot, monotonic())
                is_loading = monotonic() < since + config.startup_timeout_s
            self.set_loading(self._loading | {slot} if is_loading else self._loading - {slot})

    def loading_in(self, pools: Container[str]) -> str | None:
        """Return a slot of these pools whose worker a remote supervisor is loading, or None."""
        loading = (self._loading & self.configs.keys()) - {worker.slot for worker in self._ready}
        return min((slot for slot in loading if self.pools[slot].name in pools), default=None)

    def set_loading(self, slots: set[str]) -> None:
        if slots != self._loading:
            self._loading = slots
            self._update_placeholders()

    def set_vacated(self, slots: set[str]) -> None:
        self.vacated = slots
        self._update_placeholders()

    def on_gone(self, worker: WorkerId) -> None:
        """Record that a worker is not ready any more: its connection was lost, it was killed, or
        the core does not need it."""
        if self._ready.pop(worker, None) is not None:
            self._update_placeholders()

    def _update_placeholders(self) -> None:
        """Add a placeholder slot to each pool that needs one, and remove it from all others. Also
        tell the core which slots will soon have a worker, because one is loading or being
        restarted."""
        ready = {worker.slot for worker in self._ready} - self.vacated
        served = {self.pools[slot].name for slot in ready if slot in self.pools}
        # A pool with a range of workers, such as ``1..8``, gets no placeholder during a restart. It
        # can start a local worker instead, but would count the placeholder as a worker.
        slots = {*self.restarting, *self.vacated}
        pools = (self.pools[slot] for slot in slots if slot in self.pools)
        restarting = {pool.name for pool in pools if pool.workers_min is None}
        before = self._pools_with_placeholder
        wanted = (self._changing_pools | restarting) - served
        self._pools_with_placeholder = wanted
        coming = self._loading | self.vacated
        all_slots = [*self.addresses, *[f"{pool}-0" for pool in wanted]]
        self._transport.emit(ev.EndpointsLoading({slot: slot in coming for slot in all_slots}))
        for pool in sorted(wanted - before):
            self._transport.emit(ev.SlotAdded(f"{pool}-0", pool))
        for pool in sorted(before - wanted):
            self._transport.emit(ev.SlotRetired(f"{pool}-0"))


def _is_same_handler(one: str, other: str) -> bool:
    """Return True if two names can mean one handler. One file can have several names, such as
    ``jobs`` and ``shop.jobs``, so one name may end with the other."""
    shorter, longer = sorted((one.partition("(")[0], other.partition("(")[0]), key=len)
    return f".{longer}".endswith((f".{shorter}", f":{shorter}"))
