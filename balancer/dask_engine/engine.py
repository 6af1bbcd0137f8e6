"""Follow the launcher's commands, and tell it the workers' addresses in rounds."""

import asyncio
from itertools import count
from pathlib import Path

from balancer.config.cluster import Config, from_json
from balancer.control.channel import Message
from balancer.dask_engine.host import Host
from balancer.dask_engine.launcher_link import LauncherLink
from balancer.dask_engine.placed_worker import PlacedWorker
from balancer.dask_engine.placement import Placement
from balancer.dask_engine.project_code import pack
from balancer.dask_engine.restart import Restart, RestartFailed
from balancer.dask_engine.scheduler_watch import SchedulerWatch
from balancer.launcher.context import BAD_CONFIGURATION

ROUND_S = 0.2
FIRST_ROUNDS_MAX = 15
"""The first workers wait this many rounds for hosts that are connecting, to spread evenly."""


class Engine:
    """Own the hosts, the workers and the placement of each pool."""

    def __init__(self, launcher: LauncherLink, settings: Message) -> None:
        self._launcher = launcher
        self._settings = settings
        self._workers: dict[int, PlacedWorker] = {}
        self._pools: dict[str, Placement] = {}
        self._restarts: list[Restart] = []
        self._watch = SchedulerWatch(
            settings["config"]["on"],
            Path(settings["key"]).read_text(),
            launcher,
            self._on_report,
            self._on_host_lost,
            had_workers=settings["had_workers"],
        )

    async def run(self) -> None:
        """Run until the launcher says stop, and the hosts have removed what they had."""
        await self._load(self._settings)
        self._launcher.listen()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._watch.run()), group.create_task(self._run_rounds())]
            while (command := await self._launcher.receive())["op"] != "stop":
                await self._obey(command)
            for task in tasks:
                task.cancel()
        for worker in self._workers.values():
            worker.stop()
        while any(worker.host.is_responsive for worker in self._workers.values()):
            await asyncio.sleep(ROUND_S / 4)
        self._watch.close()
        while any(host.is_responsive for host in self._watch.hosts):
            await asyncio.sleep(ROUND_S / 4)

    async def _run_rounds(self) -> None:
        for number in count(1):
            is_connecting = any(host.is_connecting for host in self._watch.hosts)
            if not is_connecting or number > FIRST_ROUNDS_MAX:
                for pool in self._pools.values():
                    pool.update()
            addresses = {name: pool.addresses(number) for name, pool in self._pools.items()}
            self._launcher.send("placed", addresses=addresses, round=number)
            self._restarts = [one for one in self._restarts if not self._report_if_over(one)]
            await asyncio.sleep(ROUND_S)

    def _report_if_over(self, restart: Restart) -> bool:
        """Return True, and tell the launcher, if the restart is complete or has failed."""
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

    async def _obey(self, command: Message) -> None:
        match command:
            case {"op": "in_use", "round": number}:
                in_use = set(command["addresses"])
                for worker in self._workers.values():
                    self._pools[worker.pool].on_use(worker, in_use, number)
            case {"op": "scale", "config": config}:
                self._scale(from_json(config))
            case {"op": "reload", "waiter": waiter}:
                if error := await self._load(command):
                    self._launcher.send("restarted", waiter=waiter, error=error)
                else:
                    self._restarts.append(Restart(None, waiter, self._startup_timeout_s))
            case {"op": "restart", "worker": name, "waiter": waiter}:
                pool, _, number = name.rpartition("-")
                self._pools[pool].restart(int(number))
                self._restarts.append(Restart(name, waiter, self._startup_timeout_s))
            case {"worker": name}:
                pool, _, number = name.rpartition("-")
                if found := self._pools[pool].current.get(int(number)):
                    _change(found, command)
            case {"address": address}:
                for worker in self._workers.values():
                    if worker.address == address:
                        _change(worker, command)

    async def _load(self, settings: Message) -> str:
        """Pack the code, and have all pools use it. Return the error, or an empty text."""
        config, trouble = from_json(settings["config"]), ""
        self._startup_timeout_s = config.startup_timeout_s
        try:
            version = await asyncio.to_thread(pack, config, settings["project"])
        except (OSError, ValueError) as error:
            if not self._pools:
                self._launcher.fail(f"cannot ship the code: {error}", BAD_CONFIGURATION)
                return str(error)
            trouble = f"cannot ship the code, the old code stays: {error}"
            self._launcher.log(trouble, "error")
        else:
            shared = (version, self._watch.hosts, self._workers, self._launcher)
            for pool in config.pools:
                new = Placement(pool.name, *shared, had_workers=settings["had_workers"])
                self._pools.setdefault(pool.name, new).use(version)
        self._scale(config)
        return trouble

    def _scale(self, config: Config) -> None:
        for pool in config.pools:
            self._pools[pool.name].size = pool.workers

    def _on_report(self, report: Message) -> None:
        if worker := self._workers.get(report["id"]):
            self._pools[worker.pool].on_report(worker, report)

    def _on_host_lost(self, host: Host) -> None:
        for worker in [worker for worker in self._workers.values() if worker.host is host]:
            self._pools[worker.pool].on_exit(worker, "lost with its Dask worker")


def _change(worker: PlacedWorker, command: Message) -> None:
    """Do to one worker what a user or the balancer asks for."""
    worker.is_blameless = True
    match command:
        case {"op": "replace" | "recycle"}:
            worker.needs_successor = True
        case {"op": "kill"}:
            worker.send("kill", reason="killed by hand")
        case {"op": "hung", "request": request}:
            worker.send("abort", reason=f"hung in request {request}")
        case {"op": "unneeded", "request": request}:
            worker.send("kill", reason=f"busy with request {request}, which it need not finish")
