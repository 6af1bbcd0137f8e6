"""A real Dask scheduler with Dask workers on loopback."""

from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

from tests.support.machines.dask_commands import runs_handler, scheduler_command, worker_command
from tests.support.ports import free_port
from tests.support.processes import process_tree, running
from tests.support.waiting import wait_until


@contextmanager
def dask_cluster(folder, *worker_options, **options):
    port, log = free_port(), folder / "log"
    worker = [*worker_command("127.0.0.1", f"127.0.0.1:{port}", folder), *worker_options]
    with log.open("w") as output, ExitStack() as stack:
        for command in (scheduler_command("127.0.0.1", port), worker):
            process = stack.enter_context(running(command, cwd=folder, stderr=output, **options))
        wait_until(lambda: "Registered to" in log.read_text())
        yield SimpleNamespace(on=f"dask://127.0.0.1:{port}", folder=folder, pid=process.pid)


def processes(dask):
    return set(filter(runs_handler, process_tree(dask.pid)))
