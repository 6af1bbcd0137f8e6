"""The connection to the agent in one Dask worker."""

import asyncio
import contextlib
import os
import pkgutil
from collections.abc import Callable, Set
from typing import Any

from distributed.comm.core import connect

from balancer.control.channel import Message
from balancer.dask_engine import agent
from balancer.dask_engine.project_code import Version

SILENT_AFTER_S = 5.0
"""The workers of a host that is silent this long start elsewhere, unless they still serve."""


class Host:
    """One Dask worker. Each has a connection of its own, so a lost one delays no other."""

    def __init__(self, address: str, threads: int) -> None:
        self.address = address
        self.threads = max(1, threads)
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

    def ship(self, version: Version, used: Set[str]) -> None:
        """Send the code if the host lacks it. The host then keeps only the used versions."""
        if version.id not in self._versions:
            unused = list(self._versions - used)
            self._versions = (self._versions & used) | {version.id}
            self.send("code", version=version.id, archive=version.archive, unused=unused)

    async def serve(self, client: Any, on_report: Callable[[Message], None]) -> None:
        """Start the agent and pass on its reports. Raise OSError when the connection ends, and
        ImportError if the Dask worker lacks this package."""
        operation = f"failover-cluster-{os.urandom(8).hex()}"
        async with asyncio.timeout(agent.SILENCE_MAX_S):
            await self._check_package(client)
            await client.run(agent.install, operation, workers=[self.address])
            comm = await connect(self.address, **client.connection_args)
            await comm.write({"op": operation, "reply": False})
        writing = asyncio.create_task(self._write(comm))
        try:
            while True:
                message = await asyncio.wait_for(comm.read(), agent.SILENCE_MAX_S)
                self._heard_at = self._clock()
                for report in message["reports"]:
                    on_report(report)
        finally:
            writing.cancel()
            comm.abort()

    async def _check_package(self, client: Any) -> None:
        # Dask hides the error if it cannot import a function, so use one of the standard library.
        name = f"{agent.__name__}:PROTOCOL"
        found = await client.run(pkgutil.resolve_name, name, workers=[self.address])
        if found[self.address] != agent.PROTOCOL:
            raise ImportError("it has another version")

    async def _write(self, comm: Any) -> None:
        with contextlib.suppress(OSError):  # ``serve`` notices a closed connection, too
            while True:
                command: Message = {"op": "pulse"}
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(agent.PULSE_S):
                        command = await self._commands.get()
                await comm.write(command)
