"""A real Dask scheduler with Dask workers on loopback."""

import os
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

from tests.support.cluster_logs import log_file
from tests.support.machines.dask_commands import runs_handler, scheduler_command, worker_command
from tests.support.ports import free_port
from tests.support.processes import process_tree, running
from tests.support.waiting import wait_until

LESS_MONITORING = {
    "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
    "DASK_DISTRIBUTED__WORKER__MEMORY__MONITOR_INTERVAL": "5s",
    "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "500ms",
    "DASK_DISTRIBUTED__ADMIN__SYSTEM_MONITOR__INTERVAL": "5s",
}
"""By default, an idle Dask process measures itself more than a hundred times a second."""


@contextmanager
def dask_cluster(folder, *worker_options, env=os.environ):
    env = {**env, **LESS_MONITORING}
    port, log = free_port(), folder / "log"
    worker = [*worker_command("127.0.0.1", f"127.0.0.1:{port}", folder), *worker_options]
    with log_file(log) as output, ExitStack() as stack:
        for command in (scheduler_command("127.0.0.1", port), worker):
            process = stack.enter_context(running(command, cwd=folder, stderr=output, env=env))
        wait_until(lambda: "Registered to" in log.read_text())
        yield SimpleNamespace(on=f"dask://127.0.0.1:{port}", folder=folder, pid=process.pid)


def processes(dask):
    return set(filter(runs_handler, process_tree(dask.pid)))
