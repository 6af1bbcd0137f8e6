"""The agent inside each Dask worker, which runs the cluster's worker processes on that machine.

It follows the commands of the engine. A *nanny* is the Dask process that starts and supervises a
Dask worker.

Each worker process runs under a supervisor, which enforces its limits.
"""

import asyncio
import contextlib
import io
import math
import os
import selectors
import shutil
import time
import zipfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from balancer import __version__
from balancer.launcher.dask.locked_directory import locked_directory
from balancer.protocol.control.channel import Message
from balancer.system.containment.containment import UNWIND_S
from balancer.system.containment.handover import new_handover
from balancer.system.containment.leftovers import Leftovers
from balancer.system.containment.temp_dirs import usable_parent
from balancer.system.process.child_process import NoProcess, Process, python
from balancer.system.process.worker_protocol import STOP_SIGNAL, UNWIND_SIGNAL
from balancer.system.process.worker_reports import Report, read_reports

PROTOCOL = __version__
"""The engine uses only a machine whose agent has the same value."""
POLL_S = 0.05
HEARTBEAT_S = 1.0
"""The engine and the agent each send a message at least this often."""
CONNECT_TIMEOUT_S = 30.0
BLOCKED_MAX_S = 300.0
"""Either side disconnects if it hears nothing for this long, which is Dask's own ``worker-ttl``.
The limit is so long because a Dask task that holds the GIL blocks the agent, while our workers keep
serving. A machine that has vanished is noticed sooner anyway, because Dask's TCP connections time
out after 30 s."""
_NANNY_DEFAULT = ("MALLOC_TRIM_THRESHOLD_", "65536")
"""An environment variable and its value, which a nanny sets so that Dask can measure its own memory
more exactly. The setting makes work on arrays much slower, so our workers do not inherit it."""
END_GRACE_S = UNWIND_S + 1.0
"""How long a hung worker and its supervisor get after ``abort`` or ``unwind``. In this time the
supervisor ends the worker and logs its stack. Afterwards both are killed.
"""


async def install(operation: str, dask_worker: Any) -> None:
    """Register the agent in a Dask worker, as the handler of the Dask operation ``operation``.

    The handler serves the first connection that asks for this operation, and is then removed. Dask
    may log the arguments of this function, so the workers' secret is not among them.
    """

    async def serve(comm: Any) -> None:
        del dask_worker.handlers[operation]
        with locked_directory("failover-", dask_worker.local_directory) as directory:
            agent = Agent(comm, Path(directory), dask_worker.ip)
            dask_worker.plugins[operation] = Retirement(agent)
            try:
                await agent.run()
            finally:
                dask_worker.plugins.pop(operation, None)
        comm.abort()

    dask_worker.handlers[operation] = serve
    asyncio.get_running_loop().call_later(
        CONNECT_TIMEOUT_S, dask_worker.handlers.pop, operation, None
    )
    if dask_worker.nanny:
        await _run_in(dask_worker.nanny, _install_in_nanny, dask_worker)


def _install_in_nanny(dask_worker: Any) -> None:
    """Add ``NannyRetirement`` to a nanny. This runs in the nanny, which Dask passes as
    ``dask_worker``. The plugin has a fixed name, so all clusters on this nanny share it.
    """
    dask_worker.plugins["failover-cluster"] = NannyRetirement()


async def _retire_agents(dask_worker: Any) -> None:
    ours = [one for one in dask_worker.plugins.values() if isinstance(one, Retirement)]
    await asyncio.gather(*(one.teardown(dask_worker) for one in ours))


async def _run_in(address: str, function: Callable[[Any], object], caller: Any) -> None:
    """Run the function in the Dask worker or nanny at this address. Do nothing if it has ended."""
    from distributed.protocol.pickle import dumps  # the format that ``Client.run`` uses

    with contextlib.suppress(OSError):
        await caller.rpc(address).run(function=dumps(function))


class NannyRetirement:
    """A nanny plugin that lets our workers finish their calls when the nanny is stopped.

    A stopped nanny kills its Dask worker after a few seconds, which is too early for long calls.
    But the nanny first waits for the ``teardown`` of its plugins.
    """

    async def teardown(self, nanny: Any) -> None:
        if nanny.is_alive() and nanny.worker_address:
            await _run_in(nanny.worker_address, _retire_agents, nanny)


class Retirement:
    """A Dask worker plugin that lets our workers finish their calls when the Dask worker closes.
    Dask waits for ``teardown`` before it closes the Dask worker.
    """

    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    async def teardown(self, worker: Any) -> None:
        await self._agent.retire()


class Agent:
    """Start and stop worker processes on one Dask machine on command, and report their events."""

    def __init__(self, comm: Any, directory: Path, ip: str) -> None:
        self._comm = comm
        self._directory = directory
        self._key = directory / "workers.key"
        self._bind = f"tcp://[{ip}]:*" if ":" in ip else f"tcp://{ip}:*"
        self._selector = selectors.DefaultSelector()
        self._processes: dict[int, AgentProcess] = {}
        self._reports: list[Message] = []
        self._drain_timeout_s = 0.0

    async def retire(self) -> None:
        """Ask the cluster to stop its workers on this machine, and wait until they have ended, but
        no longer than the cluster's drain timeout.
        """
        # The report is about the whole machine, so it has the id 0, which no worker has.
        self._reports.append({"event": "retiring", "id": 0})
        ends_at = time.monotonic() + self._drain_timeout_s
        while self._processes and time.monotonic() < ends_at:
            await asyncio.sleep(POLL_S)

    async def run(self) -> None:
        """Follow the cluster's commands until it disconnects or falls silent, then kill all
        workers."""
        reporting = asyncio.create_task(self._report())
        try:
            with contextlib.suppress(OSError):  # a closed connection, or a timeout
                while (command := await self._read())["op"] != "end":
                    await self._obey(command)
        finally:
            reporting.cancel()
            for process in self._processes.values():
                process.kill("the cluster has ended")
            while self._processes:
                await asyncio.sleep(POLL_S)
                self._poll()
            self._selector.close()

    async def _read(self) -> Message:
        return dict(await asyncio.wait_for(self._comm.read(), BLOCKED_MAX_S))

    async def _obey(self, command: Message) -> None:
        process = self._processes.get(command.get("id", 0))
        match command["op"]:
            case "key":
                self._key.touch(0o600)
                self._key.write_text(command["text"])
            case "code":
                await asyncio.to_thread(self._unpack, command)
            case "start":
                self._start(command)
            case "stop" if process is not None:
                process.stop()
            case "abort" | "kill" if process is not None and command.get("may_unwind"):
                process.unwind(command["reason"])
            case "abort" if process is not None:
                process.abort(command["reason"])
            case "kill" if process is not None:
                process.kill(command["reason"])

    def _unpack(self, command: Message) -> None:
        for version in command["unused"]:
            shutil.rmtree(self._directory / version, ignore_errors=True)
        with zipfile.ZipFile(io.BytesIO(command["archive"])) as files:
            files.extractall(self._directory / command["version"])

    def _start(self, command: Message) -> None:
        def report(fields: Message) -> None:
            self._reports.append({**fields, "id": command["id"]})

        self._drain_timeout_s = command.get("drain_timeout_s", 0.0)
        folder = self._directory / command["version"]
        listening = ["--bind", self._bind, "--key", str(self._key)]
        try:
            process = AgentProcess(command, folder, listening, self._selector, report)
        except (NoProcess, OSError) as error:
            report({"event": "exited", "cause": str(error)})
        else:
            self._processes[command["id"]] = process

    async def _report(self) -> None:
        heartbeat_at = 0.0
        with contextlib.suppress(OSError):  # ``run`` deals with a closed connection
            while True:
                self._poll()
                if self._reports or time.monotonic() >= heartbeat_at:
                    reports, self._reports = self._reports, []
                    heartbeat_at = time.monotonic() + HEARTBEAT_S
                    await self._comm.write({"reports": reports})
                await asyncio.sleep(POLL_S)

    def _poll(self) -> None:
        """Read the output and the reports of the worker processes, and reap those that have ended.
        The agent has to poll, because it runs in Dask's process and must leave SIGCHLD to Dask.
        """
        for key, _ in self._selector.select(0):
            key.data()
        self._processes = {id: one for id, one in self._processes.items() if one.poll()}


class AgentProcess:
    """One worker process of an agent. The callback ``report`` gets an event for each report of the
    worker, for each line that it prints, and for its exit.
    """

    def __init__(
        self,
        command: Message,
        folder: Path,
        listening: Sequence[str],
        selector: selectors.BaseSelector,
        report: Callable[[Message], None],
    ) -> None:
        """Start the process, which imports its code from ``folder``. It runs in the Dask worker's
        directory, because that folder is temporary. Raise NoProcess if the system refuses."""
        arguments = [*command["arguments"], *listening, f"--stop-signal={int(STOP_SIGNAL)}"]
        arguments += [f"--import-path={folder / one}" for one in command["import_path"]]
        # A killed worker cannot remove its socket files, so the agent gives it a temporary
        # directory and removes that afterwards. It is not in Dask's folder, because the paths there
        # would be too long for Unix sockets.
        self._temporary = contextlib.ExitStack()
        path = self._temporary.enter_context(locked_directory("fc-", usable_parent(os.environ)))
        inherited = dict(os.environ.items() - {_NANNY_DEFAULT})
        environment = {**inherited, "TMPDIR": path, **command["variables"]}
        handover = new_handover(environment)
        self._leftovers = Leftovers(handover, lambda t: report({"event": "output", "text": t}))
        self._process = Process(
            [*python("balancer.worker"), *arguments],
            selector,
            lambda line: report({"event": "output", "text": line}),
            environment=environment | handover.variables,
        )
        self._process.before_group_kill = lambda: self._leftovers.note_programs(self._process.pid)
        self._reports = read_reports(self._process.connection, selector, self._on_report)
        self._report = report
        self._stop_grace_s = command["stop_grace_s"]
        self._grace_s = command["busy_grace_s"]  # until the worker's last request is over
        self._stopped_at = self._kill_at = math.inf
        self._reason = ""

    def stop(self) -> None:
        """Ask the worker to finish its requests and end. Kill it if it still runs after the grace
        time.
        """
        self._leftovers.note_stop(STOP_SIGNAL)
        self._process.signal(STOP_SIGNAL)
        self._stopped_at = min(self._stopped_at, time.monotonic())

    def abort(self, reason: str) -> None:
        """Have the worker print its stack and end."""
        self._reason = reason
        self._process.abort()
        self._kill_at = time.monotonic() + END_GRACE_S

    def unwind(self, reason: str) -> None:
        """Do the same as ``abort``, but let the handler run its ``finally`` blocks."""
        self._reason = reason
        self._process.signal(UNWIND_SIGNAL)
        self._kill_at = time.monotonic() + END_GRACE_S

    def kill(self, reason: str) -> None:
        self._reason = reason
        self._process.kill_group()

    def poll(self) -> bool:
        """Kill the worker process if it takes too long to stop, and report its exit. Return False
        once it has ended."""
        if time.monotonic() >= min(self._kill_at, self._stopped_at + self._grace_s):
            self._process.kill_group()
        if self._process.exit_code is None:
            self._process.reap()
        exit_code = self._process.exit_code
        has_ended = exit_code is not None and self._leftovers.clear(exit_code)
        if has_ended:
            self._reports.finish()
            self._temporary.close()
            self._report({"event": "exited", "cause": self._reason or self._process.exit_cause})
        return not has_ended

    def _on_report(self, report: Report) -> None:
        if report.kind == "over_memory":
            self._reason = report.text
        elif report.kind == "closed":
            self._grace_s = self._stop_grace_s
        elif report.kind != "invalid":
            self._report({**report.fields, "pid": self._process.pid})
