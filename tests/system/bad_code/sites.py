"""A *site* runs the test's handler in one kind of worker. All sites are used in the same way."""

import os
import re
import sys
from contextlib import closing

from balancer import Client, Executor
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.cluster_logs import log_file, shown_file
from tests.support.containment.clusters import next_worker
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET
from tests.support.processes import PROJECT, running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.system.bad_code.every_kind_jobs import run_in_executor, set_up_in_executor

RELEASE = """import sys
sys.path.append({project!r})
from tests.system.bad_code import every_kind_jobs
class Jobs(every_kind_jobs.Jobs):
    _site_folder, _release = {folder!r}, {name!r}
"""


class ClusterSite:
    """A cluster that starts its workers itself, from the link ``current``.

    ``owner`` is the process that a user would stop. The ``ExitStack`` ends all processes.
    """

    def __init__(self, stack, folder, *, workers=1, stop_grace=NEVER_S, **options):
        self.folder, self._stack = folder, stack
        self._current = folder / "current"
        self.link_release("first")
        flags = [_flag(name, value) for name, value in options.items()]
        self._start(["deployed:Jobs", f"-w{workers}", f"--stop-grace={stop_grace}s"], flags)
        self.cluster.wait_for_workers(workers)
        self.client = stack.enter_context(Client(self.cluster.address, timeout=PATIENCE_S))

    def _start(self, pool, flags):
        self._start_cluster(*pool, *flags)
        self.owner = self.cluster.launcher

    def _start_cluster(self, *arguments):
        place = {"cwd": self._current, "env": {"PWD": str(self._current)}}
        self.cluster = LaunchedCluster(
            *LONG_TIMEOUTS, *arguments, bind=f"ipc://{self.folder}/s", **place
        )
        self._stack.enter_context(self.cluster)

    def link_release(self, name, code=RELEASE):
        (self.folder / name).mkdir()
        code = code.format(project=str(PROJECT), folder=str(self.folder), name=name)
        (self.folder / name / "deployed.py").write_text(code)
        (self.folder / "next").symlink_to(name)
        (self.folder / "next").replace(self._current)

    def restart(self):
        return command_here("restart", "--wait", "--name", self.cluster.name)

    def submit(self, route, request=0, *, limit_s=None, once=True):
        return self.client.submit(request, route=route, try_timeout=limit_s, once=once)

    def call(self, route, request=0, **options):
        return self.submit(route, request, **options).result()

    def give_up(self, call):
        call.cancel()

    def worker(self, but=None):
        """Wait until a worker other than ``but`` serves, and return its pid."""
        return next_worker(self, but)

    def begin_stop(self):
        self.owner.terminate()
        wait_until(lambda: re.search(r"\bstop(s|ping)\b", self.log()), what="the stop in the log")

    def wait_for_end(self):
        assert self.owner.wait(PATIENCE_S) == 0

    def log(self):
        return self.cluster.log()


class RemoteSite(ClusterSite):
    """The command ``worker --key``, and a cluster that has its workers as endpoints."""

    def __init__(self, stack, folder, *, workers=1, **options):
        self._workers = workers
        super().__init__(stack, folder, workers=workers, **options)

    def _start(self, pool, flags):
        key = "--key", write_keys(self.folder / "key", SECRET)
        command = [
            sys.executable,
            "-m",
            "balancer.worker",
            *pool,
            *key,
            "--bind",
            "tcp://127.0.0.1:*",
        ]
        place = {"cwd": self._current, "env": os.environ | {"PWD": str(self._current)}}
        log = self._stack.enter_context(log_file(self.folder / "log"))
        self.owner = self._stack.enter_context(running(command, stdout=log, stderr=log, **place))
        self._stack.callback(self.owner.wait, PATIENCE_S)
        self._stack.callback(self.owner.terminate)
        wait_until(lambda: len(self._endpoints()) == self._workers, what="the workers' addresses")
        config = self.folder / "cluster.toml"
        config.write_text(f'[[pool]]\nname = "Jobs"\nendpoints = {self._endpoints()}\n')
        # By default a request waits only a second for a remote worker that has died.
        self._start_cluster("--config", str(config), *key, f"--revive-grace={NEVER_S}s", *flags)

    def _endpoints(self):
        return re.findall(r"is ready on (\S+)\n", self.log())

    def log(self):
        return (self.folder / "log").read_text()


class ExecutorSite:
    """An Executor in the test's own process. It retries each call once."""

    def __init__(self, stack, folder, *, max_requests=None, stop_grace=None, **options):
        self.folder = folder
        stack.enter_context(closing(shown_file(folder / "log")))
        options.pop("strict_recycling", None)  # it is always strict
        self._executor = Executor(
            1,
            initializer=set_up_in_executor,
            initargs=[folder],
            max_tasks_per_child=max_requests,
            retries=1,
            **options,
        )
        if stop_grace is not None:
            self._executor._manager._grace_s = stop_grace  # no option shortens its minute
        stack.enter_context(self._executor)
        stack.callback(self._executor.kill_workers)

    def submit(self, route, request=0, *, limit_s=None, once=True):
        return self._executor.schedule(run_in_executor, args=[route, request], timeout=limit_s)

    def call(self, route, request=0, **options):
        return self.submit(route, request, **options).result(PATIENCE_S)

    def give_up(self, call):
        call.kill()

    def worker(self, but=None):
        return wait_until(lambda: (pid := self.call("pid")) != but and pid)

    def begin_stop(self):
        self._executor.shutdown(wait=False)

    def wait_for_end(self):
        wait_until(lambda: not self._executor._processes, what="the end of the workers")

    def log(self):
        return (self.folder / "log").read_text()


def _flag(name, value):
    flag = f"--{name.replace('_', '-')}"
    return flag if value is True else f"{flag}={value}"
