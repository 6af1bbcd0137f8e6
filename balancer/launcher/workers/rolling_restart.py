"""Replace workers while the others serve: to recycle them, on request, or for a new
configuration."""

from collections.abc import Callable, Container, Iterable, Iterator
from time import monotonic

from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.endpoint_restart import EndpointRestart, describe_failed_restart
from balancer.launcher.workers.slot_states import SlotState
from balancer.launcher.workers.templates import Templates
from balancer.launcher.workers.worker_slot import WorkerSlot
from balancer.text.number_format import plural

RECYCLE_AGAIN_S = 1.0
_LEFT_EMPTY = (SlotState.VACANT, SlotState.FAILED)


class RollingRestart:
    """Replace worker processes without an outage, one worker at a time in each pool.

    With the option ``reload`` all slots of a fixed pool without ``stop_first`` begin at once, but
    only if the configuration or the code has changed.

    A spare slot of a pool with a range gets no process, unless no other worker of the pool has got
    one. That one proves the new code, and renews the pool's routes and template. The spare slot
    still has its turn, because it may get a worker with the old code until then.

    With ``stop_first``, code that cannot start takes a worker down. So that it takes only one,
    workers that are down are replaced first, and no other worker of their pool is recycled.

    ``slots`` is the supervisor's own table. ``add`` creates a slot in it, which has no process yet.
    """

    def __init__(
        self,
        context: LauncherContext,
        slots: dict[str, WorkerSlot],
        add: Callable[[str, str, str, SlotState], WorkerSlot],
        templates: Templates,
    ) -> None:
        self.is_reloading = False
        """True until every slot follows the new configuration, or the reload has stopped."""
        self.reload_failure = ""
        """Why the latest reload has stopped, if it has."""
        self._context = context
        self._slots = slots
        self._add = add
        self._templates = templates
        self._queue = ReplacementQueue()
        self._pending_handlers: dict[str, str] = {}
        """Handlers of the slots that must still get a new process, by the name of the slot."""
        self._requested: set[str] = set()
        """Slots whose restart was requested by a user and has not begun."""
        self._by_request: set[str] = set()
        """Slots whose replacement was requested by a user and is under way."""
        self._by_reload: set[str] = set()
        """Slots whose replacement is under way for the reload."""
        self._unproven: set[str] = set()
        """Pools in which no process has been started since the latest reload or restart."""
        self._is_new_config = False
        """True if the latest reload changed the configuration, not only the code."""
        self._is_stopped = False
        self.endpoints = EndpointRestart(context, self._is_restarting)

    def _is_restarting(self) -> bool:
        """Return True while a local worker must still show that the new code can start."""
        starting = (self._slots[name].processes.awaits_successor for name in self._by_request)
        return self._is_stopped or self.is_reloading or bool(self._requested) or any(starting)

    def stop(self) -> None:
        """Start no further replacement, because the cluster is shutting down."""
        self._is_stopped = True

    def on_recycle_requested(self, slot: WorkerSlot) -> None:
        """Replace a process that has reached ``max_requests`` or ``max_rss``."""
        self._queue.add(slot.pool, slot.name)
        self._begin_next()

    def reload(self, *, is_new_config: bool) -> None:
        """Replace every worker process by one with the latest configuration, then remove the
        workers that it no longer lists. Replacements that are under way are finished first."""
        self._is_new_config = is_new_config
        config = self._context.config
        self.is_reloading = True
        self.reload_failure = ""
        self._templates.renew(pool.name for pool in config.pools)
        self._unproven = {pool.name for pool in config.pools}
        self._pending_handlers = {slot: handler for slot, _, handler in config.worker_slots()}
        for name, pool, handler in sorted(
            config.worker_slots(), key=lambda one: self._turn(one[0])
        ):
            if name not in self._slots:
                self._add(name, pool, handler, SlotState.VACANT)
            if self._slots[name].state is SlotState.DRAINED:
                self._slots[name].use_at_next_start(self._pending_handlers.pop(name))
            elif self._slots[name].state is not SlotState.RETIRED:
                self._queue.add(pool, name)  # a retired one is added again after its end
        self._retire_spare_slots({one.name for one in config.pools if one.workers_min is None})
        self._begin_next()
        self._end_reload_if_done()

    def _retire_spare_slots(self, fixed_pools: set[str]) -> None:
        """Remove the spare slots that pools with a fixed number no longer list. The balancer would
        fill them."""
        for slot in self._slots.values():
            is_listed = slot.name in self._pending_handlers
            if slot.state is SlotState.SPARE and slot.pool in fixed_pools and not is_listed:
                slot.retire()

    def restart(self, names: Iterable[str]) -> int:
        """Replace the processes of these workers, with the same handlers. Return how many of them
        were not about to be replaced already."""
        added = [name for name in names if name not in self._requested | self._by_request]
        self._templates.renew(self._slots[name].pool for name in added)
        for name in sorted(added, key=self._turn):
            self._requested.add(name)
            self._unproven.add(self._slots[name].pool)
            self._queue.add(self._slots[name].pool, name)
        self._begin_next()
        return len(added)

    def _turn(self, name: str) -> int:
        """Sort first the workers that are down with ``stop_first``, and last the slots of a range
        that need no process."""
        slot = self._slots.get(name)
        if slot is None or (slot.has_range and slot.state is not SlotState.SUPERVISED):
            return 2
        return 0 if slot.stops_first and slot.is_down else 1

    def scale(self) -> None:
        """Start the workers that the configuration has added, and remove those that it dropped."""
        wanted = self._context.config.worker_slots()
        for name, pool, handler in wanted:
            if name not in self._slots:
                slot = self._add(name, pool, handler, SlotState.VACANT)
                if slot.has_range:
                    slot.make_spare()
                else:
                    slot.replace(handler, "scaled", has_new_code=True)
            elif self._slots[name].state is SlotState.RETIRED:
                self._pending_handlers[name] = handler  # started after its last process has ended
        names = {name for name, _, _ in wanted}
        self._pending_handlers = {
            name: handler for name, handler in self._pending_handlers.items() if name in names
        }
        for slot in [slot for slot in self._slots.values() if slot.name not in names]:
            if slot.state is not SlotState.RETIRED:
                slot.retire()

    def on_not_replaced(self, slot: WorkerSlot, trouble: str) -> None:
        """Handle a replacement that could not start: stop the reload, cancel the restarts that a
        user has requested, or try again later."""
        if self._is_stopped:
            return
        if slot.name in self._by_reload:
            self._by_reload.discard(slot.name)
            # Another slot may have stopped the reload, or a newer one replaces this process, too.
            if self.is_reloading and slot.name not in self._pending_handlers:
                self._stop_reload(slot, trouble)
            return
        if slot.name in self._by_request or slot.state in (SlotState.DRAINED, SlotState.FAILED):
            self._requested.clear()
            slot.log.write(describe_failed_restart(trouble), "error")
            self.endpoints.cancel(f"{slot.name} {describe_failed_restart(trouble)}")
            return
        if slot.processes.current is None:
            return  # the slot itself tries again
        policy = slot.death_record.successor_policy
        delay_s = policy.delay_s(monotonic(), None)
        if policy.must_log:
            again = f"next attempt in {delay_s:.1f} s{policy.log_note}"
            slot.log.write(f"its replacement cannot start ({trouble}); {again}", "error")
        self._context.loop.after(delay_s, lambda: self.on_recycle_requested(slot))

    def on_taken_over(self, slot: WorkerSlot) -> None:
        """Handle a worker whose new process has taken over: queue it again if a newer reload came
        meanwhile. Do not wait for the old process, which may be busy for long."""
        if slot.name in self._pending_handlers and slot.state is not SlotState.RETIRED:
            self._queue.add(slot.pool, slot.name)
            self._begin_next()

    def on_settled(self, slot: WorkerSlot) -> None:
        """Finish a worker's replacement, now that its old process has ended, and begin the next."""
        if self._is_stopped or not slot.processes.is_settled:
            return
        self._queue.end(slot.name)
        self._by_reload.discard(slot.name)
        self._by_request.discard(slot.name)
        is_due = slot.name in self._pending_handlers or slot.name in self._requested
        if is_due and slot.state is not SlotState.RETIRED:
            self._queue.add(slot.pool, slot.name)  # a successor was starting at its turn
        if slot.state is SlotState.RETIRED and self._slots.get(slot.name) is slot:
            self._forget(slot)
        self._begin_next()
        self._end_reload_if_done()

    def on_leaving_long(self, slot: WorkerSlot) -> None:
        """Go on to replace the next worker, although this one's old process has not ended yet. One
        that hangs may stay busy for as long as its client waits."""
        if not slot.processes.awaits_successor:
            self._queue.end(slot.name)
            self._begin_next()

    def _forget(self, slot: WorkerSlot) -> None:
        """Forget a removed worker whose processes have ended. Add it anew if it is configured
        again."""
        del self._slots[slot.name]
        if slot.name in self._pending_handlers:
            handler = self._pending_handlers[slot.name]
            new_slot = self._add(slot.name, slot.pool, handler, SlotState.VACANT)
            new_slot.processes.number_links_after(slot.processes)
            self._queue.add(slot.pool, slot.name)

    def _begin_next(self) -> None:
        """Begin to replace each queued worker whose pool has no other replacement under way."""
        config = self._context.config
        overlapping = [pool for pool in config.pools if not config.stops_first(pool)]
        fixed = {pool.name for pool in overlapping if pool.workers_min is None}
        all_at_once = fixed if self.is_reloading and config.reload else set()
        while not self._is_stopped and (names := list(self._queue.begin(all_at_once=all_at_once))):
            for name in names:
                if not self._begin(name):
                    self._queue.end(name)

    def _begin(self, name: str) -> bool:
        """Begin to replace a worker's process. Return False if that is no longer needed."""
        was_requested = name in self._requested
        self._requested.discard(name)
        slot = self._slots.get(name)
        if slot is not None and slot.state is SlotState.RETIRED:
            return False
        if slot is not None and slot.processes.awaits_successor:
            # A successor that is starting is as good as a restart. A slot of the reload is queued
            # again after that.
            successor = slot.processes.successor
            if was_requested and (successor is None or successor.template is not None):
                self._requested.add(name)  # its template may have the old code
            return False
        handler = self._pending_handlers.pop(name, None)
        if slot is None:
            return False
        if slot.state is SlotState.DRAINED:
            slot.use_at_next_start(handler or slot.handler)
            return False
        if (handler is not None or was_requested) and self._needs_no_process(slot):
            slot.use_at_next_start(handler or slot.handler)
            if slot.state is not SlotState.SPARE:
                slot.make_spare()
            return False
        if handler is not None or was_requested:
            self._unproven.discard(slot.pool)
        if handler is not None:
            under_way = self._by_reload if self.is_reloading else self._by_request
            under_way.add(name)
            slot.replace(handler, "reload" if self.is_reloading else "scaled", has_new_code=True)
        elif was_requested:
            self._by_request.add(name)
            slot.replace(slot.handler, "restart asked for", has_new_code=True)
        else:
            return self._begin_recycling(slot)
        return True

    def _begin_recycling(self, slot: WorkerSlot) -> bool:
        if not slot.processes.recycle_reason:
            return False  # another process has taken over already
        pool = [one for one in self._slots.values() if one.pool == slot.pool]
        if slot.stops_first and any(one.is_down or one.state in _LEFT_EMPTY for one in pool):
            self._context.loop.after(RECYCLE_AGAIN_S, lambda: self.on_recycle_requested(slot))
            return False
        slot.replace(slot.handler, slot.processes.recycle_reason)
        return True

    def _needs_no_process(self, slot: WorkerSlot) -> bool:
        """Return True for an empty slot of a range in which another worker tries the new code."""
        is_empty = slot.state is not SlotState.SUPERVISED
        return is_empty and slot.has_range and slot.pool not in self._unproven

    def _stop_reload(self, slot: WorkerSlot, trouble: str) -> None:
        """Give up the reload, and mark as failed the workers that it added but did not start."""
        self.is_reloading = False
        leaving = {name for name, other in self._slots.items() if other.state is SlotState.RETIRED}
        self._pending_handlers = {
            name: handler for name, handler in self._pending_handlers.items() if name in leaving
        }
        self._queue.clear()
        self._requested.clear()
        for other in self._slots.values():
            other.on_reload_stopped(slot.name)
        for other in self._slots.values():
            if other.processes.recycle_reason:
                self._queue.add(other.pool, other.name)
        self.reload_failure = (
            f"reload stopped at {slot.name}, whose new process cannot start ({trouble}): "
            "workers that were not replaced yet go on as they are"
        )
        self._context.log(self.reload_failure, "error")
        self.endpoints.cancel(self.reload_failure)

    def _end_reload_if_done(self) -> None:
        if not self.is_reloading or self._pending_handlers or self._by_reload:
            return
        self.is_reloading = False
        wanted = {name for name, _, _ in self._context.config.worker_slots()}
        unwanted = [slot for slot in self._slots.values() if slot.name not in wanted]
        for slot in unwanted:
            slot.retire()
        retired = f", {len(unwanted)} retired" if unwanted else ""
        spare = {name for name, slot in self._slots.items() if slot.state is SlotState.SPARE}
        done = f"the new code runs in {plural(len(wanted - spare), 'worker')}"
        if self._is_new_config:  # a saved file changes no code on other machines
            self.endpoints.request(self.endpoints.slots)
            done = f"{len(wanted - spare)} workers follow the new configuration"
            done = done if wanted - spare else "the new configuration applies"
        self._context.log(f"reloaded: {done}{retired}")


class ReplacementQueue:
    """The queue of workers that wait for a new process: one at a time in each pool, in order."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[str, None]] = {}
        """Slots by pool, the first one first."""
        self._in_progress: dict[str, str] = {}
        """The slot of each pool that is being replaced."""

    def add(self, pool: str, slot: str) -> None:
        """Queue a worker for replacement, even during one, unless it is waiting already."""
        self._waiting.setdefault(pool, {})[slot] = None

    def begin(self, *, all_at_once: Container[str] = ()) -> Iterator[str]:
        """Yield the workers whose replacement begins now. Call ``end`` for each when it is
        finished. In the pools ``all_at_once``, no worker waits for another."""
        for pool, waiting in self._waiting.items():
            while waiting and (pool in all_at_once or pool not in self._in_progress):
                slot = next(iter(waiting))
                del waiting[slot]
                self._in_progress[pool] = slot
                yield slot

    def end(self, slot: str) -> None:
        """Mark a worker's replacement as finished, so that the next one in its pool can begin."""
        self._in_progress = {
            pool: other for pool, other in self._in_progress.items() if other != slot
        }

    def clear(self) -> None:
        """Remove all workers that wait for replacement. Replacements under way continue."""
        self._waiting.clear()
