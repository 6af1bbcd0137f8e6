"""The engine's process, which runs the cluster's workers on Dask.

It follows the commands of the launcher, and works in *rounds*. Each round starts the missing
workers on the hosts, and reports all workers' addresses to the launcher.
"""

# mypy: enable-error-code="exhaustive-match"

import asyncio
import logging
import os
import socket
import time
import warnings
from asyncio import open_unix_connection
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import cast

from balancer.config.cluster import Config
from balancer.config.json_and_toml import from_json
from balancer.config.pools import workers_meant
from balancer.launcher.context import BAD_CONFIGURATION
from balancer.launcher.dask.hosts import Host, SchedulerWatch
from balancer.launcher.dask.launcher_link import LauncherLink
from balancer.launcher.dask.placement import PlacedWorker, PoolPlacement
from balancer.launcher.dask.project_code import pack
from balancer.protocol.control.balancer_protocol import RestartRequest
from balancer.protocol.control.channel import LINE_BYTES_MAX, Message, read_first_message
from balancer.protocol.control.dask_commands import DaskCommand, EngineSettings, KillWorker
from balancer.system.process.parent_death import attach_to_launcher
from balancer.system.text.advice import BLOCKED_LOOP

ROUND_S = 0.2
FIRST_WAIT_MAX_S = 3.0
"""At the start, no worker is placed while a host is still connecting, but for at most this long.
Otherwise all workers would start on the host that connects first.
"""


class RestartFailed(Exception):
    """A restart of workers on Dask cannot be completed. The text says why, and what to do."""


class Restart:
    """One requested restart of some workers, or of all, which is tracked until it is complete."""

    def __init__(
        self,
        name: str | None,
        waiter: float | None,
        hosts_timeout_s: float,
        workers: Collection[str] = (),
    ) -> None:
        """Track the restart of the worker or pool ``name``, or of all workers if ``name`` is None.
        For a pool, ``workers`` has the names of its workers. ``waiter`` identifies the user's
        command that waits for the result, if there is one. The restart fails if there is no host
        after ``hosts_timeout_s``."""
        self.name = name
        self._workers = workers
        self.waiter = waiter
        self._began_at = time.monotonic()
        self._hosts_timeout_s = hosts_timeout_s

    def is_complete(
        self,
        pools: Iterable[PoolPlacement],
        workers: Iterable[PlacedWorker],
        hosts: Collection[Host],
    ) -> bool:
        """Return True if the old workers have ended, and the balancer uses a replacement in each
        slot that is not spare. Raise RestartFailed if a replacement cannot start.
        """
        if not hosts and time.monotonic() > self._began_at + self._hosts_timeout_s:
            raise RestartFailed("there is no Dask worker: start one, then restart again")
        are_in_use = True
        for pool in pools:
            if self.name is None and pool.needs_proof:
                are_in_use = False
            for name, number in pool.slots.items():
                if self._covers(name):
                    started_at, error = pool.failures.get(number, (0.0, ""))
                    if started_at > self._began_at:
                        raise RestartFailed(
                            f"{name} cannot start on any Dask worker ({error}); running workers "
                            "keep serving: correct the error, then restart again"
                        )
                    if number not in pool.spare:
                        are_in_use &= number in pool.current and pool.current[number].is_in_use
        covered = (worker for worker in workers if self._covers(worker.name))
        return are_in_use and all(worker.started_at > self._began_at for worker in covered)

    def _covers(self, name: str) -> bool:
        return self.name in (None, name) or name in self._workers


class Engine:
    """Keep the configured workers running on Dask, and tell the launcher their addresses."""

    def __init__(self, launcher: LauncherLink, settings: EngineSettings) -> None:
        self._launcher = launcher
        self._settings = settings
        self._workers: dict[int, PlacedWorker] = {}
        self._pools: dict[str, PoolPlacement] = {}
        self._restarts: list[Restart] = []
        self._is_round_due = asyncio.Event()
        """Set this event to begin the next round at once, when requests may be waiting for a worker
        that the round would start or report.
        """
        self._watch = SchedulerWatch(
            settings["config"]["on"],
            Path(str(settings["key"])).read_text(),
            launcher,
            self._on_report,
            self._on_host_lost,
            had_workers=settings["had_workers"],
        )

    async def run(self) -> None:
        """Obey the launcher until it says stop, then stop the workers and disconnect the hosts."""
        await self._load(self._settings)
        self._launcher.listen()
        self._watch.start()
        async with asyncio.TaskGroup() as group:
            rounds = group.create_task(self._run_rounds())
            while (command := await self._launcher.receive())["op"] != "stop":
                await self._obey(command)
            rounds.cancel()
        for worker in self._workers.values():
            worker.stop()
        while any(worker.host.is_responsive for worker in self._workers.values()):
            await asyncio.sleep(ROUND_S / 4)
        self._watch.close()
        while any(host.is_responsive for host in self._watch.hosts):
            await asyncio.sleep(ROUND_S / 4)

    async def _run_rounds(self) -> None:
        wait_ends_at = time.monotonic() + FIRST_WAIT_MAX_S
        for number in count(1):
            self._is_round_due.clear()
            is_connecting = any(host.is_connecting for host in self._watch.hosts)
            if not is_connecting or time.monotonic() >= wait_ends_at:
                for pool in self._pools.values():
                    pool.update()
            addresses = {name: pool.addresses(number) for name, pool in self._pools.items()}
            free = [slot for pool in self._pools.values() for slot in pool.free_slots()]
            loading = [slot for pool in self._pools.values() for slot in pool.loading_slots()]
            self._launcher.send(
                "placed", addresses=addresses, free=free, loading=loading, round=number
            )
            self._restarts = [one for one in self._restarts if not self._report_if_over(one)]
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUND_S):
                    await self._is_round_due.wait()

    def _report_if_over(self, restart: Restart) -> bool:
        """If the restart has completed or failed, tell the launcher the result and return True."""
        pools = self._pools.values()
        try:
            if not restart.is_complete(pools, self._workers.values(), self._watch.hosts):
                return False
        except RestartFailed as error:
            self._launcher.log(f"the restart has failed: {error}", "error")
            self._launcher.send("restarted", waiter=restart.waiter, error=str(error))
        else:
            self._launcher.log(f"the restart of {restart.name or 'all workers'} is complete")
            self._launcher.send("restarted", waiter=restart.waiter, error="")
        return True

    async def _obey(self, command: DaskCommand) -> None:
        match command["op"]:
            case "start" | "stop":
                pass  # ``_run`` reads the first message (start), and ``run`` handles stop
            case "in_use":
                in_use = set(command["addresses"])
                for worker in self._workers.values():
                    self._pools[worker.pool].on_use(worker, in_use, command["round"])
            case "scale":
                self._scale(from_json(command["config"]), command["spare"])
            case "spare":
                for pool in self._pools.values():
                    pool.set_spare(command["spare"])
                self._is_round_due.set()
            case "reload":
                if error := await self._load(command):
                    self._launcher.send("restarted", waiter=command["waiter"], error=error)
                else:
                    self._restarts.append(Restart(None, command["waiter"], self._startup_timeout_s))
            case "restart":
                self._restart(command["worker"], command["waiter"])
            case "kill":
                for pool, number in self._slots_named(command["worker"]):
                    if found := pool.worker_in(number):
                        _replace_or_end(found, command)
            case "hung" | "unneeded" | "replace" | "recycle":
                for worker in self._workers.values():
                    if worker.address == command["address"]:
                        _replace_or_end(worker, command)

    def _restart(self, name: str, waiter: float | None) -> None:
        pool_of = {slot: pool.name for pool in self._pools.values() for slot in pool.slots}
        workers = workers_meant(name, pool_of)
        for worker in workers:
            for pool, number in self._slots_named(worker):
                pool.restart(number)
        self._restarts.append(Restart(name, waiter, self._startup_timeout_s, workers))

    def _slots_named(self, name: str) -> list[tuple[PoolPlacement, int]]:
        """Return a list with the pool and the number of the slot ``name``; empty if it is
        unknown.
        """
        return [(pool, pool.slots[name]) for pool in self._pools.values() if name in pool.slots]

    async def _load(self, settings: EngineSettings) -> str:
        """Zip the project's code, and make all pools use it and the configuration in ``settings``.
        Return an error text if the code cannot be packed, or else "".
        """
        config = from_json(settings["config"])
        trouble = ""
        self._startup_timeout_s = config.longest_startup_s()
        try:
            version = await asyncio.to_thread(pack, config, settings["project"])
        except (OSError, ValueError) as error:
            if not self._pools:
                self._launcher.fail(
                    f"cannot send the project's code to Dask: {error}", BAD_CONFIGURATION
                )
                return str(error)
            trouble = (
                f"cannot send the project's code to Dask, so the old code stays in use: {error}"
            )
            self._launcher.log(trouble, "error")
        else:
            shared = (version, self._watch.hosts, self._workers, self._launcher)
            for pool in config.pools:
                new = PoolPlacement(pool.name, *shared, had_workers=settings["had_workers"])
                self._pools.setdefault(pool.name, new).use(version)
        self._scale(config, settings["spare"])
        return trouble

    def _scale(self, config: Config, spare: Collection[str]) -> None:
        for pool in config.pools:
            placement = self._pools[pool.name]
            placement.size = pool.workers
            placement.has_range = pool.workers_min is not None
            placement.give_up_after_s = config.limits.scale_down_after_s
            placement.set_spare(spare)

    def _on_report(self, report: Message) -> None:
        if worker := self._workers.get(report["id"]):
            pool = self._pools[worker.pool]
            pool.on_report(worker, report)
            if pool.has_range and report["event"] in ("ready", "exited"):
                self._is_round_due.set()

    def _on_host_lost(self, host: Host) -> None:
        for worker in [worker for worker in self._workers.values() if worker.host is host]:
            self._pools[worker.pool].on_exit(worker, "was lost together with its Dask worker")


def _replace_or_end(worker: PlacedWorker, command: KillWorker | RestartRequest) -> None:
    """Replace, abort or kill one worker, as a user or the balancer has asked."""
    worker.is_blameless = True
    match command["op"]:
        case "replace" | "recycle":
            worker.needs_successor = True
        case "kill":
            worker.send("kill", reason="killed by hand")
        case "hung":
            is_blocked: bool = command.get("is_blocked", False)
            reason = BLOCKED_LOOP if is_blocked else f"hung in request {command['request']}"
            worker.send("abort", reason=reason, may_unwind=command.get("may_unwind", False))
        case "unneeded":
            reason = f"busy with request {command['request']}, which it need not finish"
            worker.send("kill", reason=reason, may_unwind=command.get("may_unwind", False))


async def _run(connection: socket.socket) -> None:
    settings = cast(EngineSettings, read_first_message(connection))
    launcher = LauncherLink(*await open_unix_connection(sock=connection, limit=LINE_BYTES_MAX))
    await Engine(launcher, settings).run()
    await launcher.close()
    os._exit(0)  # A normal exit would make Dask wait for a scheduler that may be gone.


if __name__ == "__main__":
    # Silence Dask's own log and its warning about different versions. The engine reports lost
    # connections itself, and sends nothing that needs the same versions on all machines.
    logging.disable(logging.ERROR)
    warnings.filterwarnings("ignore", "Mismatched versions")
    asyncio.run(_run(attach_to_launcher()))
