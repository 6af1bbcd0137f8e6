"""A real Dask scheduler whose workers start and end as the jobs of a queue do."""

import os
import signal
from contextlib import ExitStack, contextmanager, suppress

from tests.support.cluster_logs import log_file
from tests.support.machines.dask_cluster import LESS_MONITORING
from tests.support.machines.dask_commands import scheduler_command, worker_command
from tests.support.ports import free_port
from tests.support.processes import process_tree, running
from tests.support.waiting import wait_until


class Site:
    def __init__(self, stack, folder, tls_options, variables):
        self._stack, self._folder, self._tls_options = stack, folder, tls_options
        self._environment = os.environ | LESS_MONITORING | variables
        self._log = folder / "dask.log"
        self._output = stack.enter_context(log_file(self._log))
        port = free_port()
        self.on = f"{'tls' if tls_options else 'tcp'}://127.0.0.1:{port}"
        self.scheduler = self._start(scheduler_command("127.0.0.1", port))
        wait_until(lambda: "Scheduler at" in self._log.read_text())

    def _start(self, command, **variables):
        options = {"cwd": self._folder, "stderr": self._output}
        command = [*command, *self._tls_options]
        process = running(command, env=self._environment | variables, **options)
        return self._stack.enter_context(process)

    def start_job(self, threads=1, python=None, options=(), **variables):
        """Start a Dask worker, and return its process once the scheduler knows it."""
        before = self._log.read_text().count("Registered to")
        command = [*worker_command("127.0.0.1", self.on, self._folder), f"--nthreads={threads}"]
        job = self._start([python or command[0], *command[1:], *options], **variables)
        wait_until(lambda: self._log.read_text().count("Registered to") > before)
        return job


@contextmanager
def dask_site(folder, tls_options=(), **variables):
    """With ``tls_options``, the scheduler and the workers each have only their own certificate."""
    with ExitStack() as stack:
        yield Site(stack, folder, tls_options, variables)


def end_job(job, number):
    """Signal each process of the job, the Dask worker last, as Slurm may. Wait for its end."""
    for pid in [*process_tree(job.pid) - {job.pid}, job.pid]:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
    job.send_signal(signal.SIGCONT)
    job.wait()
