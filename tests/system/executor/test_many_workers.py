"""An Executor with many workers: the work of its thread, and the descriptors that it takes."""

import os
import resource
import signal
import sys
import threading
import time
from contextlib import contextmanager
from multiprocessing import get_context

import pytest

from balancer import Executor, WorkerDied
from balancer.system.containment import marks
from tests.support.processes import is_alive
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.system.executor.containment_calls import start_program
from tests.system.executor.scripts import output_of

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
needs_marks = pytest.mark.skipif(sys.platform != "linux", reason="marks need Linux")
WORKERS = 12

SELECTING_PROGRAM = """
    import fcntl, multiprocessing, os, resource, select, sys, time
    from concurrent.futures import ProcessPoolExecutor
    from balancer import Executor

    def work(large):
        with open("lock") as file:
            fcntl.lockf(file, fcntl.LOCK_SH)

    def files_that_select_takes():
        files = []
        try:
            while True:
                files.append(os.open(os.devnull, os.O_RDONLY))
                select.select(files[-1:], [], [], 0)
        except (ValueError, OSError):
            return len(files)
        finally:
            list(map(os.close, files))

    if __name__ == "__main__":
        pool, method, workers, soft = *sys.argv[1:3], *map(int, sys.argv[3:])
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        lock = open("lock", "w")
        fcntl.lockf(lock, fcntl.LOCK_EX)
        pool = globals()[pool](workers, multiprocessing.get_context(method))
        calls = [pool.submit(work, bytes(100_000)) for _ in range(workers)]
        while not all(call.running() or call.done() for call in calls):
            time.sleep(0.01)
        print(len(multiprocessing.active_children()), files_that_select_takes(), flush=True)
        assert not any(call.done() for call in calls)
        lock.close()
        pool.shutdown()
"""


@pytest.mark.skipif(
    0 <= resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 4096, reason="needs 4,096 open files"
)
@pytest.mark.parametrize(
    ("method", "workers", "soft_limit"),
    [
        ("fork", 8, 4096),
        pytest.param("spawn", 40, 1024, marks=pytest.mark.exhaustive),
        pytest.param("forkserver", 40, 1024, marks=pytest.mark.exhaustive),
        pytest.param("fork", 400, 1024, marks=pytest.mark.exhaustive),
    ],
)
def test_select_has_as_many_descriptors_left_as_beside_the_standard_pool(
    method, workers, soft_limit, tmp_path
):
    left = {}
    for pool in "ProcessPoolExecutor", "Executor":
        arguments = "main.py", pool, method, str(workers), str(soft_limit)
        output = output_of(tmp_path, {"main.py": SELECTING_PROGRAM}, *arguments)
        started, left[pool] = map(int, output.splitlines()[-1].split())
        assert started == workers
    assert left["Executor"] >= left["ProcessPoolExecutor"] > 1


@contextmanager
def thread_held(executor):
    """Keep the Executor's thread in a callback, so that one turn finds all that happens meanwhile.
    This takes a worker, which has no call afterwards."""
    is_held, may_go_on = threading.Event(), threading.Event()
    call = executor.submit(time.sleep, NEVER_S)
    wait_until(call.running)
    call.add_done_callback(lambda _: (is_held.set(), may_go_on.wait(PATIENCE_S)))
    call.kill()
    assert is_held.wait(PATIENCE_S)
    try:
        yield
    finally:
        may_go_on.set()


@needs_marks
@pytest.mark.parametrize("end", ["crash", "kill", "kill_workers"])
def test_workers_that_end_together_share_the_search_for_their_programs(end, monkeypatch, tmp_path):
    looks, marks_of = [], marks.marks_of
    bystander = os.getppid()
    with Executor(WORKERS + 1, get_context("fork")) as executor:
        files = [tmp_path / str(number) for number in range(WORKERS)]
        calls = [executor.submit(hang, file, file == files[-1]) for file in files]
        wait_until(lambda: all(file.exists() and file.read_text() for file in files))
        workers = list(executor._processes)
        with thread_held(executor):
            monkeypatch.setattr(marks, "marks_of", lambda pid: looks.append(pid) or marks_of(pid))
            if end == "crash":
                for pid in filter(is_alive, workers):
                    os.kill(pid, signal.SIGKILL)
                wait_until(lambda: not any(map(is_alive, workers)))
            elif end == "kill":
                assert all(call.kill() for call in calls)
            else:
                executor.kill_workers()
        assert all(isinstance(call.exception(PATIENCE_S), WorkerDied) for call in calls)
        assert not is_alive(int(files[-1].read_text()))
    # Workers that the thread kills may die in separate turns, and each turn searches once.
    assert 0 < looks.count(bystander) <= (WORKERS + 3 if end == "kill" else WORKERS / 2)


def hang(file, has_program):
    file.write_text(str(start_program() if has_program else 0))
    time.sleep(NEVER_S)
