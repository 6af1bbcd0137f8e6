"""Clusters with ``--preload`` whose handler is a text, for the tests in this folder."""

import textwrap
from contextlib import chdir, contextmanager

from balancer import Client
from balancer.system.process.process_state import descendants
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.waiting import PATIENCE_S, wait_until

MODULE = """
import os, time
LOADED_IN = int(os.readlink("/proc/self"))  # a call of getpid() would rule out the template
{top}

class Jobs:
    def __init__(self):
        self.built_in = int(os.readlink("/proc/self"))

    def setup(self):
        self.set_up_in = os.getpid()
        {setup}

    def __call__(self, expression):
        return [eval(expression)]
"""


def write_handler(folder, top="", setup=""):
    """Write the module ``model``, whose handler evaluates each request as Python."""
    (folder / "model.py").write_text(MODULE.format(top=textwrap.dedent(top), setup=setup))


def check(folder, *arguments):
    """Return what the command ``check`` prints."""
    with chdir(folder):
        done = command_here("check", *arguments)
    print(done.stdout, done.stderr)  # pytest shows it if the test fails
    done.check_returncode()
    return done.stdout


class Preloaded(LaunchedCluster):
    client: Client

    def evaluate(self, expression, **options):
        return self.client.call(expression, **options)[0]

    def in_every_worker(self, expression):
        """Return the value of the expression by the pid of each worker."""
        self.wait_for_workers(workers := len(self.look()["workers"]))
        found = {}

        def ask_some():
            for key in range(8 * workers):
                found.setdefault(*self.evaluate(f"os.getpid(), ({expression})", key=str(key)))
            return len(found) >= workers

        wait_until(ask_some)
        return found

    def template_pid(self):
        """Wait until the pool has one template, and that has loaded the handler."""

        def pid():
            templates = self.look()["templates"]
            return len(templates) == 1 and templates[0]["is_loaded"] and templates[0]["pid"]

        return wait_until(pid, what="one loaded template")

    def processes(self):
        return list(descendants(self.launcher.pid))


@contextmanager
def preloaded(folder, *options, top="", setup="", env=None, arguments=("model:Jobs", "--preload")):
    write_handler(folder, top, setup)
    # A test may save twice in a second. A file of this name keeps Python from caching the handler.
    (folder / "__pycache__").touch()
    with (
        Preloaded(*arguments, "-w", "2", *LONG_TIMEOUTS, *options, cwd=folder, env=env) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as cluster.client,
    ):
        yield cluster
