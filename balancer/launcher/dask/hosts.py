"""Ask the Dask scheduler for its workers, and connect to an agent in each of them."""

import asyncio
import contextlib
import os
import pkgutil
from collections.abc import Callable, Mapping, Set
from typing import Any

from distributed import Client
from distributed.comm.core import connect
from distributed.scheduler import NoValidWorkerError, NoWorkerError

from balancer.launcher.context import BAD_CONFIGURATION, POOL_FAILED
from balancer.launcher.dask import agent
from balancer.launcher.dask.launcher_link import LauncherLink
from balancer.launcher.dask.project_code import ProjectVersion
from balancer.protocol.control.channel import Message
from balancer.system.text.number_format import plural

SILENT_AFTER_S = 5.0
"""A host that has sent nothing for this long counts as unresponsive. Its workers are then replaced
on other hosts, except those that the balancer can still use.
"""
TIMEOUT_S = 5.0
POLL_S = 0.5
RETRY_S = 5.0
_KEEP_AWAKE = "failover_cluster_is_running"
"""The name of the dummy task that keeps the scheduler from its idle timeout, and of the resource
that this task waits for. Users see the name in Dask's dashboard.
"""


class Host:
    """The connection to one Dask worker, in which an agent starts the cluster's worker
    processes."""

    def __init__(self, address: str, threads: int) -> None:
        self.address = address
        self.threads = max(1, threads)
        self.is_retiring = False
        """True if the Dask worker is shutting down, and only waits for our workers on it to end."""
        self._heard_at: float | None = None
        self._commands: asyncio.Queue[Message] = asyncio.Queue()
        self._versions: set[str] = set()
        self._clock = asyncio.get_running_loop().time

    @property
    def is_connecting(self) -> bool:
        return self._heard_at is None

    @property
    def is_responsive(self) -> bool:
        return self._heard_at is not None and self._clock() - self._heard_at < SILENT_AFTER_S

    def send(self, op: str, **fields: Any) -> None:
        self._commands.put_nowait({"op": op, **fields})

    def ship(self, version: ProjectVersion, used: Set[str]) -> None:
        """Send this version of the project's code to the host, unless the host has it already. The
        host then also deletes the versions whose ids are not in ``used``.
        """
        if version.id not in self._versions:
            unused = list(self._versions - used)
            self._versions = (self._versions & used) | {version.id}
            self.send("code", version=version.id, archive=version.archive, unused=unused)

    async def serve(self, client: Any, on_report: Callable[[Message], None]) -> None:
        """Start the agent that runs worker processes in this Dask worker, and pass each of its
        reports to ``on_report``. Raise OSError when the connection ends. Raise ImportError if this
        package is missing there, or has another version."""
        operation = f"failover-cluster-{os.urandom(8).hex()}"
        async with asyncio.timeout(agent.CONNECT_TIMEOUT_S):
            await self._check_package(client)
            await client.run(agent.install, operation, workers=[self.address])
            comm = await connect(self.address, **client.connection_args)
            await comm.write({"op": operation, "reply": False})
        writing = asyncio.create_task(self._write(comm))
        try:
            while True:
                message = await asyncio.wait_for(comm.read(), agent.BLOCKED_MAX_S)
                self._heard_at = self._clock()
                for report in message["reports"]:
                    self.is_retiring |= report["event"] == "retiring"
                    on_report(report)
        finally:
            writing.cancel()
            comm.abort()

    async def _check_package(self, client: Any) -> None:
        # Find out whether the Dask worker has this package. Running one of our own functions there
        # would not tell, because Dask hides the error if it cannot import the function. So run a
        # function from the standard library that imports our module.
        name = f"{agent.__name__}:PROTOCOL"
        found = await client.run(pkgutil.resolve_name, name, workers=[self.address])
        if found[self.address] != agent.PROTOCOL:
            raise ImportError("it has another version of failover-cluster")

    async def _write(self, comm: Any) -> None:
        with contextlib.suppress(OSError):  # ``serve`` deals with a closed connection
            while True:
                command: Message = {"op": "pulse"}
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(agent.HEARTBEAT_S):
                        command = await self._commands.get()
                await comm.write(command)


class SchedulerWatch:
    """Asks the Dask scheduler for its workers at intervals, and keeps a ``Host`` for each.

    The cluster ends if, at the start, no scheduler answers or no host has a matching version of
    this package. Other problems are only logged.
    """

    def __init__(
        self,
        engine: str,
        key_text: str,
        launcher: LauncherLink,
        on_report: Callable[[Message], None],
        on_lost: Callable[[Host], None],
        *,
        had_workers: bool,
    ) -> None:
        self.hosts: list[Host] = []
        self._address = engine.replace("dask+tls://", "tls://").replace("dask://", "tcp://")
        self._key_text = key_text
        self._launcher = launcher
        self._on_report = on_report
        self._on_lost = on_lost
        self._had_scheduler = self._had_host = had_workers
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._logged: dict[str, str] = {}
        """The latest log line about the scheduler and about each Dask worker, by address. It is
        kept so that the same line is not logged again at every poll.
        """
        self._is_closed = False

    def start(self) -> None:
        """Begin to poll the scheduler, until this process exits.

        The task is never cancelled, because it might not end: Dask's client can drop a
        cancellation.
        """
        self._polling = asyncio.create_task(self._poll_and_reconnect())

    def close(self) -> None:
        """Have the agent in each Dask worker remove the project's files and disconnect. Connect to
        no further Dask worker."""
        self._is_closed = True
        for host in self.hosts:
            host.send("end")

    async def _poll_and_reconnect(self) -> None:
        """Poll the scheduler, and connect again after an error. If no scheduler has ever answered,
        end the cluster instead.

        Our workers keep running while the scheduler is frozen or cannot be reached from here. If
        the scheduler ends, Dask closes its own workers, and ours end with them.
        """
        while True:
            try:
                await self._poll_scheduler()
            except Exception as error:
                # Dask raises many different types when the peer is gone or is not a scheduler.
                text = f"no Dask scheduler answers at {self._address} ({_describe(error)})"
                if not self._had_scheduler:
                    fix = "start one with 'dask scheduler', or correct --on"
                    self._launcher.fail(f"{text}: {fix}", POOL_FAILED)
                    return
                self._log(self._address, f"{text}; still trying", "warning")
            await asyncio.sleep(POLL_S)

    async def _poll_scheduler(self) -> None:
        client: Any = Client(self._address, timeout=TIMEOUT_S, asynchronous=True)
        try:
            await asyncio.wait_for(client, 2 * TIMEOUT_S)
            self._had_scheduler = True
            keeping_awake = asyncio.create_task(self._keep_awake(client))
            try:
                while True:
                    self._connect(client, await asyncio.wait_for(client.nthreads(), TIMEOUT_S))
                    await asyncio.sleep(POLL_S)
            finally:
                keeping_awake.cancel()
        finally:
            with contextlib.suppress(Exception):
                await asyncio.wait_for(client.close(), POLL_S)

    async def _keep_awake(self, client: Any) -> None:
        """Prevent the scheduler's idle timeout, with one task that waits for a resource that no
        Dask worker has. The scheduler forgets the task when this client disconnects."""
        try:
            while True:
                key = f"{_KEEP_AWAKE}-{os.urandom(16).hex()}"
                task = client.submit(int, key=key, resources={_KEEP_AWAKE: 1})
                while not task.done():
                    await asyncio.sleep(POLL_S)
                # The task never runs. But Dask cancels it when the Dask cluster restarts, and fails
                # it after Dask's no-workers-timeout. In both cases, submit a new task.
                if task.status == "error":
                    with contextlib.suppress(NoValidWorkerError, NoWorkerError):
                        await task
                await asyncio.sleep(POLL_S)
        except Exception as error:  # an error from the scheduler can have any type
            self._launcher.log(
                "the Dask scheduler has refused the task that keeps it from being idle "
                f"({_describe(error)}). If it has an idle timeout, it may shut down while the "
                "cluster runs: install the scheduler's version of Dask on this machine",
                "warning",
            )

    def _connect(self, client: Any, threads: Mapping[str, int]) -> None:
        if self._is_closed:
            return
        text = f"the scheduler has {plural(len(threads), 'Dask worker')}"
        fix = (
            ""
            if threads
            else f"; the cluster waits until you start one with 'dask worker {self._address}'"
        )
        self._log(self._address, text + fix, "info")
        for address in self._logged.keys() - {self._address, *threads}:
            del self._logged[address]
        for address in sorted(threads.keys() - self._tasks.keys()):
            self.hosts.append(host := Host(address, threads[address]))
            self._tasks[address] = asyncio.create_task(self._serve(client, host))

    async def _serve(self, client: Any, host: Host) -> None:
        host.send("key", text=self._key_text)
        try:
            await host.serve(client, self._on_report)
        except Exception as error:  # an error from the Dask worker can have any type
            self.hosts.remove(host)
            self._report_loss(host, error)
            self._on_lost(host)
        await asyncio.sleep(RETRY_S)
        del self._tasks[host.address]

    def _report_loss(self, host: Host, error: Exception) -> None:
        self._had_host |= not host.is_connecting
        text = f"cannot use Dask worker {host.address} ({_describe(error)})"
        if isinstance(error, ImportError):
            text += (
                ": install this version of failover-cluster in the Dask worker's Python "
                "environment, from git or a wheel, and start the Dask worker again"
            )
            if not self.hosts and not self._had_host:
                self._launcher.fail(text, BAD_CONFIGURATION)
                return
        elif host.is_retiring:
            text = f"Dask worker {host.address} has closed"
        elif not host.is_connecting:
            text = f"lost Dask worker {host.address}"
        self._log(host.address, text, "warning")

    def _log(self, subject: str, text: str, level: str) -> None:
        if self._logged.get(subject) != text and not self._is_closed:
            self._logged[subject] = text
            self._launcher.log(text, level)


def _describe(error: Exception) -> str:
    return str(error) or type(error).__name__
