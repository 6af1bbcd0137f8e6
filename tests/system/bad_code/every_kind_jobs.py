"""The handler that every kind of worker runs."""

import atexit
import os
import signal
import sys
import threading
import time
from pathlib import Path

from balancer import current, replace_worker, task
from tests.support.containment import jobs


def set_up(site_folder):
    """Fail once if the test has left the file that asks for it."""
    if (order := Path(site_folder, "setup raises")).exists():
        order.unlink()
        raise ValueError("no model today")


def set_up_in_executor(site_folder):
    sys.stdout = open(Path(site_folder, "log"), "a")  # noqa: SIM115
    set_up(site_folder)


def run_in_executor(route, request):
    return getattr(Jobs(), route)(request)


def begin(folder):
    Path(folder, "begun").write_text(str(os.getpid()))


class Jobs(jobs.Jobs):
    _site_folder = _release = _closed_file = None
    _is_broken = False
    _kept = b""

    def setup(self):
        set_up(self._site_folder)

    def close(self):
        if self._closed_file:
            self._closed_file.touch()

    @task
    def release(self, _):
        return self._release

    @task
    def variables(self, names):
        return {name: name in os.environ for name in names}

    @task
    def arguments_and_input(self, _):
        return [sys.argv[1:], sys.stdin.read()]

    @task
    def say(self, text):
        print(text)
        return True

    @task
    def remaining_s(self, _):
        return current().remaining_s()

    @task
    def leak(self, mib):
        self._kept = b"x" * (mib * jobs.MIB)
        return os.getpid()

    @task
    def exhaust_memory(self, folder):
        begin(folder)
        self._kept = jobs.grow(300)
        jobs.hang("")

    @task
    def spin(self, folder):
        begin(folder)
        jobs.hang("in C")

    @task
    def spin_with_programs(self, folder):
        jobs.start_programs(folder)
        self.spin(folder)

    @task
    def crash_once(self, folder):
        """Crash in the first run. In the second, tell which programs of the first still run."""
        if not (pids := Path(folder, "pids")).exists():
            jobs.start_programs(folder)
            os.kill(os.getpid(), signal.SIGSEGV)
        return {"running": [*filter(jobs.is_running, pids.read_text().split())]}

    @task
    def spoil(self, _):
        self._is_broken = True
        return os.getpid()

    @task
    def predict(self, _):
        if self._is_broken:
            raise RuntimeError("CUDA error")
        time.sleep(0.02)
        return os.getpid()

    @task
    def start_endless_thread(self, must_replace):
        threading.Thread(target=threading.Event().wait, daemon=False).start()
        if must_replace:
            replace_worker("the device is gone")
        return os.getpid()

    @task
    def prepare_end(self, folder):
        """Start programs, and have each step of an ordinary end leave a file."""

        def outlast_main_thread():
            threading.main_thread().join()
            Path(folder, "thread.done").touch()

        jobs.start_programs(folder)
        self._closed_file = Path(folder, "close.done")
        threading.Thread(target=outlast_main_thread, daemon=False).start()
        atexit.register(Path(folder, "atexit.done").touch)
        return os.getpid()

    @task
    def wait_for_gate(self, folder):
        begin(folder)
        while not Path(folder, "gate").exists():
            time.sleep(0.005)
        return "finished"
