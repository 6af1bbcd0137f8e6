"""A program that gets Ctrl-C while its first workers start, at the point that its argument says.

It must lead its process group, because a terminal sends Ctrl-C to the whole group.
"""

import multiprocessing
import os
import signal
import sys
import threading
import time
from contextlib import suppress
from multiprocessing import util
from pathlib import Path

from balancer import Executor

WORKERS = 6
"""More than the failed starts that break an Executor."""
PRESSED = Path("pressed")


def press_once():
    if not PRESSED.exists():
        PRESSED.touch()
        os.killpg(0, signal.SIGINT)


def press_when_all_workers_wait():
    Path(f"worker-{os.environ['WORKER_NUMBER']}").touch()
    while not PRESSED.exists():
        if os.environ["WORKER_NUMBER"] == "1" and len([*Path().glob("worker-*")]) == WORKERS:
            press_once()
            time.sleep(600)
        time.sleep(0.01)


def initialize(point, _):
    if point == "initializer":
        press_when_all_workers_wait()


class Table:
    """While it is first pickled, another thread submits a call, and then Ctrl-C comes."""

    thread = None

    def __reduce__(self):
        if thread := vars(self).pop("thread", None):
            thread.start()
            thread.join()
            press_once()
            time.sleep(600)
        return dict, ()


def press_after_new_process(awaits_death):
    """Press Ctrl-C as soon as a worker or the fork server exists, before its pid is known. With
    ``awaits_death``, the start goes on only after that has ended the process."""
    spawn = util.spawnv_passfds

    def spawn_and_press(path, args, descriptors):
        pid = spawn(path, args, descriptors)
        if "resource_tracker" not in str(args) and not PRESSED.exists():
            press_once()
            while awaits_death and is_alive(pid):
                os.kill(pid, signal.SIGINT)  # Python may lose a signal while it starts
                time.sleep(0.01)
        return pid

    util.spawnv_passfds = spawn_and_press
    os.register_at_fork(after_in_parent=press_once)


def is_alive(child):
    """Return True if the child has not ended. It is not reaped."""
    return os.waitid(os.P_PID, child, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None


def has_usual_signals():
    is_usual = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    return is_usual and signal.set_wakeup_fd(-1) == -1


def main(point, method, then):
    signal.signal(signal.SIGINT, signal.default_int_handler)
    table, futures = Table(), []
    executor = Executor(WORKERS, multiprocessing.get_context(method), initialize, (point, table))
    if point == "pickling":
        table.thread = threading.Thread(target=lambda: futures.append(executor.submit(abs, -1)))
    elif point in ("new process", "dead process"):
        press_after_new_process(awaits_death=point == "dead process")
    with suppress(*[KeyboardInterrupt] * (then != "ends")):
        for _ in range(WORKERS):
            futures.append(executor.submit(abs, -1))
        # After a pause of the process, another thread may take the signal. That does not end a
        # sleep of the main thread.
        for _ in range(6000):
            time.sleep(0.1)
    if then == "submits":
        assert all(future.result() == 1 for future in futures)
        assert executor.submit(has_usual_signals).result()
    executor.shutdown()
    assert has_usual_signals()
    with suppress(ChildProcessError):
        assert method == "forkserver" or os.waitpid(-1, os.WNOHANG)[0] == 0, "a zombie is left"
    print("done")


if __name__ == "__main__":
    main(*sys.argv[1:])
elif sys.argv[1:2] == ["import"]:
    press_when_all_workers_wait()
