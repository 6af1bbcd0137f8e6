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
            await asyncio.sleep(ROUND_S)

    async def _obey(self, command: Message) -> None:
        match command:
            case {"op": "in_use", "round": number}:
                in_use = set(command["addresses"])
                for worker in self._workers.values():
                    self._pools[worker.pool].on_use(worker, in_use, number)
            case {"op": "scale", "config": config}:
                self._scale(from_json(config))
            case {"op": "reload"}:
                await self._load(command)
            case {"worker": name}:
                pool, _, number = name.rpartition("-")
                if found := self._pools[pool].current.get(int(number)):
                    _change(found, command)
            case {"address": address}:
                for worker in self._workers.values():
                    if worker.address == address:
                        _change(worker, command)

    async def _load(self, settings: Message) -> None:
        """Pack the code, and have all pools use it."""
        config = from_json(settings["config"])
        try:
            version = await asyncio.to_thread(pack, config, settings["project"])
        except (OSError, ValueError) as error:
            if not self._pools:
                self._launcher.fail(f"cannot ship the code: {error}", BAD_CONFIGURATION)
                return
            self._launcher.log(f"cannot ship the code, the old code stays: {error}", "error")
        else:
            shared = (version, self._watch.hosts, self._workers, self._launcher)
            for pool in config.pools:
                new = Placement(pool.name, *shared, had_workers=settings["had_workers"])
                self._pools.setdefault(pool.name, new).use(version)
        self._scale(config)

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
    match command:
        case {"op": "restart" | "replace"}:
            worker.needs_successor = True
        case {"op": "kill"}:
            worker.send("kill", reason="killed by hand")
        case {"op": "hung", "request": request}:
            worker.send("abort", reason=f"hung in request {request}")
        case {"op": "unneeded", "request": request}:
            worker.send("kill", reason=f"busy with request {request}, which it need not finish")
