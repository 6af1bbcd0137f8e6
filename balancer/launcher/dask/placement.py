"""Decide for one pool which workers start on which hosts, and when workers stop.

A version of the code is *proven* once a worker has become ready with it.

This code runs in the engine. A host is *silent* if it has stopped responding, and *retiring* if it
is shutting down.
"""

import math
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Container
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from balancer.config.pools import slot_name
from balancer.launcher.context import BAD_CONFIGURATION, POOL_FAILED
from balancer.launcher.dask.hosts import Host
from balancer.launcher.dask.launcher_link import LauncherLink
from balancer.launcher.dask.project_code import ProjectVersion
from balancer.launcher.workers.arguments_and_environment import common_arguments, common_variables
from balancer.protocol.control.channel import Message
from balancer.protocol.control.log_events import LogEvent
from balancer.system.process.restart_policy import RestartPolicy, describe_delay

RETRY_S = 5.0
"""After a worker has failed to start on a host, its pool starts no other there for this long."""
UNREACHED_MAX_S = 15.0
CROWDED = (
    "the cluster has more workers than Dask has threads ({}), so the workers share the CPUs and "
    "memory of Dask's current machines. If those machines are overloaded, lower the number of "
    "workers with the command 'scale'"
)


_ids = count(1)


@dataclass(eq=False)
class PlacedWorker:
    """A worker process on a host, from the command that starts it until its end."""

    pool: str
    number: int
    host: Host
    version: ProjectVersion
    id: int = field(default_factory=lambda: next(_ids))
    address: str = ""
    """The address at which the worker listens; empty until the worker is ready."""
    started_at: float = field(default_factory=time.monotonic)
    seen_at: float = field(default_factory=time.monotonic)
    """The latest of three times: when the worker was started, when it became ready, and when the
    balancer was last using it. The time limits for a slow start and for an unreachable worker count
    from here.
    """
    ready_at: float = 0.0
    is_blameless: bool = False
    """True if the worker is ended for a reason that says nothing against its code, such as a
    request that hangs or a user's command. Its replacement then starts without a backoff."""
    is_in_use: bool = False
    needs_successor: bool = False
    listed_in_round: int = 0
    """The latest round in which this worker's address was listed for the balancer. A replaced
    worker is stopped only once the balancer has answered a later round.
    """
    is_stopping: bool = False
    error: str = ""
    """The error that the worker has reported if it could not start; otherwise empty."""
    has_unknown_handler: bool = False

    @property
    def name(self) -> str:
        return f"{self.pool}-{self.number}"

    def send(self, op: str, **fields: Any) -> None:
        self.host.send(op, id=self.id, **fields)

    def abort_if_late(self, waited_s: float) -> None:
        """End a worker that has been starting for longer than its pool's ``startup_timeout``."""
        config = self.version.config
        pool = config.pool_named(self.pool)
        if waited_s > config.for_pool(pool).startup_timeout_s:
            option = config.where_to_set("startup_timeout", pool)
            self.send("abort", reason=f"did not finish starting in time: raise {option}")

    def start(self) -> None:
        """Start the worker process on its Dask host, which must already have the project's code."""
        config = self.version.config
        pool = next(pool for pool in config.pools if pool.name == self.pool)
        options = ["--name", self.name, *common_arguments(config, pool)]
        if (limit_bytes := config.for_pool(pool).memory_limit_bytes) is not None:
            options += ["--memory-limit", str(limit_bytes)]  # the worker's supervisor enforces it
        variables = pool.variables_of(self.number) | {"WORKER_NUMBER": str(self.number)}
        self.send(
            "start",
            version=self.version.id,
            import_path=self.version.import_path,
            arguments=[pool.handler, *options],
            variables=variables | common_variables(config),
            stop_grace_s=config.stop_grace_s,
            busy_grace_s=config.busy_grace_s,
            drain_timeout_s=config.drain_timeout_s,
        )

    def stop(self) -> None:
        if not self.is_stopping:
            self.is_stopping = True
            self.send("stop")


class PoolPlacement:
    """Keeps all workers of one pool running, spread evenly over the Dask hosts.

    A replaced worker stops only after its replacement is ready and the balancer has disconnected
    from the old worker. But a worker on a retiring host leaves its slot at once, so that it gets no
    new request shortly before the host closes. A worker on a silent host also leaves its slot at
    once, unless the balancer still uses it. In a pool with a range, the launcher says which slots
    are spare and so must have no worker.
    """

    def __init__(
        self,
        pool: str,
        version: ProjectVersion,
        hosts: Collection[Host],
        workers: dict[int, PlacedWorker],
        launcher: LauncherLink,
        *,
        had_workers: bool,
    ) -> None:
        """Start with no worker of this pool placed. All pools share ``hosts`` and ``workers``."""
        self.name = pool
        self.size = 0
        self.has_range = False
        self.give_up_after_s = math.inf
        """In a pool with a range: once the workers of a slot have failed to start for this long,
        the launcher is asked to make the slot spare.
        """
        self.spare: set[int] = set()
        self.current: dict[int, PlacedWorker] = {}
        """The ready worker of each slot number."""
        self.failures: dict[int, tuple[float, str]] = {}
        """By slot number: the start time and the error of the slot's latest failed worker. An entry
        is made only when workers of this pool have failed on every host. A restart uses this to
        notice that the new code starts nowhere."""
        self._starting: dict[int, PlacedWorker] = {}
        self._hosts = hosts
        self._workers = workers
        self._launcher = launcher
        self._version = version
        self._proven = version if had_workers else None
        """The latest version of the code with which a worker has become ready. The pool goes back
        to it if a newer version starts on no host.
        """
        self._failed_at: dict[Host, float] = {}
        self._policies: dict[int, RestartPolicy] = defaultdict(RestartPolicy)
        self._restart_at: dict[int, float] = {}
        """By slot number: the time at which the next worker may start, after a death and its
        backoff.
        """
        self._has_warned_of_overrun = False
        self._logged_errors: set[str] = set()
        self._on_demand: set[int] = set()
        """The numbers of the slots that have just stopped being spare. A number stays here until
        the balancer uses the slot's new worker, or that worker has failed.
        """
        self._failing_since: dict[int, float] = {}
        """By slot number: the time of the first failed start since the slot last had a ready
        worker.
        """

    @property
    def slots(self) -> dict[str, int]:
        """The number of each of the pool's slots, by its name."""
        return {slot_name(self.name, number): number for number in range(1, self.size + 1)}

    @property
    def needs_proof(self) -> bool:
        """True if a worker must be started only to test the current code: no worker has become
        ready with that code yet, and none would start otherwise, because all slots are spare.
        """
        return len(self.spare) == self.size and self._proven is not self._version

    def set_spare(self, names: Container[str]) -> None:
        """Make exactly the slots with these names spare. Their workers will stop, and every other
        slot will get a worker.
        """
        spare = {number for name, number in self.slots.items() if name in names}
        self._on_demand = (self._on_demand | self.spare) & (set(self.slots.values()) - spare)
        self.spare = spare
        for number in spare:
            self._failing_since.pop(number, None)
        for worker in [*self._starting.values(), *self.current.values()]:
            if worker.number in spare:
                self._vacate(worker)

    def free_slots(self) -> list[str]:
        """Return the names of the spare slots in which no process runs any more. A process on an
        unresponsive host counts as running only while the balancer still uses it.
        """
        taken = {
            worker.number
            for worker in self._workers.values()
            if worker.pool == self.name and (worker.host.is_responsive or worker.is_in_use)
        }
        return [slot_name(self.name, number) for number in sorted(self.spare - taken)]

    def worker_in(self, number: int) -> PlacedWorker | None:
        """Return the ready worker of a slot. For a spare slot, return its last worker, unless that
        one has ended."""
        if number not in self.spare:
            return self.current.get(number)
        name = slot_name(self.name, number)
        return next((one for one in self._workers.values() if one.name == name), None)

    def loading_slots(self) -> list[str]:
        """Return the names of the slots whose worker is still starting, so that the balancer can
        let jobs wait for them. Leave out the workers on hosts where an earlier worker of this pool
        has failed."""
        return [one.name for one in self._starting.values() if one.host not in self._failed_at]

    def use(self, version: ProjectVersion) -> None:
        """Make this version of the code the current one. Workers that run another version are then
        replaced.
        """
        self._version = version
        self._failed_at.clear()
        self._logged_errors.clear()

    def restart(self, number: int) -> None:
        """Replace the pool's worker with this number, and any replacement that is starting for
        it."""
        for slots in (self.current, self._starting):
            if number in slots:
                slots[number].needs_successor = True
        self._failed_at.clear()

    def addresses(self, round_number: int) -> list[str]:
        """Return the worker's address for each slot of the pool, or "" for a slot without a ready
        worker. Record that these workers were listed in this round.
        """
        for worker in self.current.values():
            worker.listed_in_round = round_number
        workers = map(self.current.get, range(1, self.size + 1))
        return [worker.address if worker else "" for worker in workers]

    # --- starting ---------------------------------------------------------------------------------

    def update(self) -> None:
        """Start the pool's missing workers. If none is starting, begin the next replacement."""
        self._vacate_slots()
        self._ask_for_changes()
        for number in range(1, self.size + 1):
            if number in self.spare:
                continue
            is_empty = number not in self.current and number not in self._starting
            if is_empty and time.monotonic() >= self._restart_at.get(number, 0.0):
                self._start(number)
        if not self._starting and (worker := self._next_to_replace()):
            self._start(worker.number)

    def _ask_for_changes(self) -> None:
        """Ask the launcher to start a worker in a spare slot if new code must be tested, and to
        make those slots spare whose workers have failed to start for too long.
        """
        if self.needs_proof and (free := self.free_slots()):
            self._launcher.send("start", slot=free[0])
        for number, since in self._failing_since.items():
            is_due = time.monotonic() - since >= self.give_up_after_s
            if self.has_range and is_due and number not in self.current | self._starting:
                self._launcher.send("give_up", slot=slot_name(self.name, number))

    def _vacate_slots(self) -> None:
        for worker in [*self._starting.values(), *self.current.values()]:
            is_lost = not worker.host.is_responsive and not worker.is_in_use
            waited_s = time.monotonic() - worker.seen_at
            if is_lost:
                self._log(
                    worker,
                    f"Dask worker {worker.host.address} does not respond",
                    "warning",
                    LogEvent.DIED,
                )
            elif worker.host.is_retiring:
                text = f"Dask worker {worker.host.address} is retiring"
                self._launcher.log(text, "info", worker.name)
            if is_lost or worker.host.is_retiring or worker.number > self.size:
                self._vacate(worker)
            elif not worker.address:
                worker.abort_if_late(waited_s)

    def _vacate(self, worker: PlacedWorker) -> bool:
        """Remove a worker process from the pool's running or starting workers. Return False if it
        was not among them."""
        slots = self.current if worker.address else self._starting
        has_slot = slots.get(worker.number) is worker
        if has_slot:
            del slots[worker.number]
            self._end_start_on_demand(worker.number)
        return has_slot

    def _next_to_replace(self) -> PlacedWorker | None:
        """Return the next worker to replace, or None. A worker that has old code or is marked for
        replacement comes first. Otherwise choose a worker whose move to another host would even out
        the load.
        """
        for worker in self.current.values():
            if worker.needs_successor or worker.version is not self._version:
                return worker
        if self.spare:
            # Move no worker. The spare slots get theirs on the least loaded hosts when needed.
            return None
        load = self._workers_by_host()
        target = self._best_host(load)
        if target is None or target in self._failed_at or not self.current:
            return None
        worker = max(self.current.values(), key=lambda one: load[one.host] / one.host.threads)
        is_better = (load[target] + 1) / target.threads < load[worker.host] / worker.host.threads
        return worker if is_better else None

    def _workers_by_host(self, without: int = 0) -> Counter[Host]:
        slots = self.current | self._starting
        return Counter(worker.host for number, worker in slots.items() if number != without)

    def _best_host(self, load: Counter[Host]) -> Host | None:
        """Return the host for the next worker, or None if no host is usable.

        Hosts without a failed start come first. Among them, take the host that would then have the
        fewest workers of this pool per thread.
        """
        now = time.monotonic()
        of_all_pools = Counter(one.host for one in self._workers.values())
        paused = {host for host, at in self._failed_at.items() if now - at < RETRY_S}

        def rank(host: Host) -> tuple[float, float, int]:
            return self._failed_at.get(host, 0), (load[host] + 1) / host.threads, of_all_pools[host]

        paused |= {host for host in self._hosts if host.is_retiring}
        usable = (host for host in self._hosts if host.is_responsive and host not in paused)
        return min(usable, key=rank, default=None)

    def _start(self, number: int) -> None:
        host = self._best_host(self._workers_by_host(without=number))
        if host is None:
            self._end_start_on_demand(number)
        else:
            worker = PlacedWorker(self.name, number, host, self._version)
            self._starting[number] = self._workers[worker.id] = worker
            host.ship(self._version, {one.version.id for one in self._workers.values()})
            worker.start()
            self._warn_if_crowded()

    def _warn_if_crowded(self) -> None:
        # A worker and its replacement count as one.
        workers = len({(one.pool, one.number) for one in self._workers.values()})
        threads = sum(host.threads for host in self._hosts)
        if workers > threads:
            self._launcher.warn_once("crowded", CROWDED.format(threads))

    def _end_start_on_demand(self, number: int) -> None:
        if number in self._on_demand:
            self._on_demand.remove(number)
            self._launcher.send("start_ended", slot=slot_name(self.name, number))

    # --- what the balancer and the agents report --------------------------------------------------

    def on_use(self, worker: PlacedWorker, in_use: Container[str], round_number: int) -> None:
        """Record whether the balancer uses this worker. Kill it if it stays unreachable, and stop
        it if it was replaced and the balancer has disconnected from it."""
        worker.is_in_use = worker.address in in_use
        now = time.monotonic()
        if worker.is_in_use:
            worker.seen_at = now
            self._end_start_on_demand(worker.number)
        elif self.current.get(worker.number) is worker:
            if now - worker.seen_at > UNREACHED_MAX_S:
                reason = (
                    f"the balancer cannot reach {worker.address}: the worker is frozen, or behind "
                    "a firewall"
                )
                self._record_failure(worker, reason)
                worker.send("kill", reason=reason)
        elif worker not in self._starting.values() and worker.listed_in_round < round_number:
            worker.stop()

    def on_report(self, worker: PlacedWorker, report: Message) -> None:
        match report:
            case {"event": "output", "text": text}:
                self._launcher.log_output(worker.name, text)
            case {"event": "ready"} if self._starting.get(worker.number) is worker:
                self._on_ready(worker, report)
            case {"event": "warning", "why": text}:
                if not self._has_warned_of_overrun:
                    self._has_warned_of_overrun = True
                    self._launcher.log(text, "warning", worker.name)
            case {"event": "worn" | "ends" | "stops" | "signal", "why": why}:
                self._launcher.log(f"will be replaced: {why}", "info", worker.name)
                worker.needs_successor = True
                worker.is_blameless = True
            case {"event": "interrupted"}:
                worker.is_blameless = True
            case {"event": "boot_error" | "unknown_handler" as event, "error": error}:
                worker.error = error
                worker.has_unknown_handler = event == "unknown_handler"
                self._log_once(worker, str(report.get("traceback", error)).rstrip())
            case {"event": "exited", "cause": cause}:
                self.on_exit(worker, cause)

    def _on_ready(self, worker: PlacedWorker, report: Message) -> None:
        now = time.monotonic()
        took_ms = (now - worker.seen_at) * 1000
        self.current[worker.number] = self._starting.pop(worker.number)
        worker.address = report["endpoint"]
        worker.seen_at = now
        worker.ready_at = now
        self._failed_at.pop(worker.host, None)
        self._failing_since.pop(worker.number, None)
        if self._proven is not self._version:
            self._proven = worker.version
        routes = report.get("routes", "").split()
        descriptions = report.get("descriptions", "")
        handler = worker.version.config.pool_named(self.name).handler
        self._launcher.send(
            "routes", pool=self.name, handler=handler, routes=routes, descriptions=descriptions
        )
        text = f"ready after {took_ms:.0f} ms (pid {report['pid']}) at {worker.address}"
        if worker.number in self._on_demand:
            self._launcher.publish(text, worker.name, event=LogEvent.READY, worker=worker.name)
        else:
            self._log(worker, text, "info", LogEvent.READY)

    def on_exit(self, worker: PlacedWorker, cause: str) -> None:
        del self._workers[worker.id]
        if not self._vacate(worker) or worker.is_stopping:
            return
        if worker.address:
            now = time.monotonic()
            delay_s = self._policies[worker.number].delay_s(
                now, now - worker.ready_at, held_request=worker.is_blameless
            )
            self._restart_at[worker.number] = now + delay_s
            self._log(
                worker, f"{cause}; restarting {describe_delay(delay_s)}", "warning", LogEvent.DIED
            )
        elif worker.version is self._version and worker.host in self._hosts:
            if not worker.error:
                self._log_once(worker, cause)
            self._on_failed_start(worker, worker.error or cause)

    def _on_failed_start(self, worker: PlacedWorker, error: str) -> None:
        """Record a failed start. If new code has failed on every host, go back to the last code
        that worked, or end the cluster if there is none."""
        if worker.number not in self.current:
            self._failing_since.setdefault(worker.number, time.monotonic())
        if not self._record_failure(worker, error) or self._proven is self._version:
            return
        if self._proven is None:
            exit_code = BAD_CONFIGURATION if worker.has_unknown_handler else POOL_FAILED
            text = f"no worker of pool '{self.name}' could start on Dask: {error}"
            self._launcher.fail(text, exit_code)
        else:
            self._launcher.log(
                f"pool '{self.name}' keeps its old code, because the new code cannot start: "
                f"{error}",
                "error",
            )
            self.use(self._proven)

    def _record_failure(self, worker: PlacedWorker, error: str) -> bool:
        """Record a failure on this worker's host, so that the pool avoids the host for RETRY_S.
        Return True if every host has now had a failure.
        """
        self._failed_at[worker.host] = time.monotonic()
        have_all_failed = all(host in self._failed_at for host in self._hosts)
        if have_all_failed:
            self.failures[worker.number] = worker.started_at, error
        return have_all_failed

    def _log_once(self, worker: PlacedWorker, error: str) -> None:
        text = f"cannot start on Dask worker {worker.host.address}:\n{error}"
        if text not in self._logged_errors:
            self._logged_errors.add(text)
            self._log(worker, text, "error", LogEvent.FAILED)

    def _log(self, worker: PlacedWorker, text: str, level: str, event: LogEvent) -> None:
        self._launcher.log(text, level, worker.name, event=event, worker=worker.name)
