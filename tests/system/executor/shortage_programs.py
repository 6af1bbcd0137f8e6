"""Programs whose Executor meets a real limit. The arguments are a function and a start method."""

import logging
import multiprocessing
import os
import resource
import sys
import threading
import time
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager, suppress
from pathlib import Path

from balancer import Executor

LARGE = bytes(2_000_000)


@contextmanager
def no_descriptors():
    limits, taken = resource.getrlimit(resource.RLIMIT_NOFILE), []
    resource.setrlimit(resource.RLIMIT_NOFILE, (128, limits[1]))
    with suppress(OSError):
        while True:
            taken.append(os.open(os.devnull, os.O_RDONLY))
    yield
    for descriptor in taken:
        os.close(descriptor)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@contextmanager
def no_threads():
    threading.stack_size(1 << 60)  # no system has room for such a stack
    yield
    threading.stack_size(0)


def wait_for(path):
    while not os.path.exists(path):
        time.sleep(0.01)


def first_start_without_a_thread(context):
    with Executor(2, context) as executor, no_threads():
        for _ in range(2):
            try:
                executor.submit(abs, -1)
            except BrokenProcessPool as error:
                print(error)
    print("workers:", multiprocessing.active_children())


def first_start_without_descriptors(context):
    with Executor(1, context) as executor, no_descriptors():
        try:
            executor.submit(abs, -1).result()
        except BrokenProcessPool as error:
            print(error)


def replacement_without_descriptors(context):
    failures = threading.Semaphore(0)
    logging.getLogger("balancer").addFilter(lambda _: failures.release())
    with Executor(1, context) as executor:
        executor.submit(abs, 0).result()
        with no_descriptors():
            executor.submit(os._exit, 1)
            waiting = executor.submit(abs, -2)
            waiting.add_done_callback(lambda _: failures.release(6))
            for _ in range(6):
                failures.acquire()
        print(waiting.result())


def large_values_without_descriptors(context):
    with Executor(1, context) as executor:
        executor.submit(abs, 0).result()
        with no_descriptors():
            print(list(executor.map(bytes, [LARGE] * 3)) == [LARGE] * 3)


def pipe_without_a_thread(context):
    reader, writer = multiprocessing.Pipe()
    with Executor(1, context) as executor:
        executor.submit(abs, 0).result()
        with no_threads():
            print(executor.submit(writer.send, "first").exception())
        executor.submit(writer.send, "second").result()
    print(reader.recv())


def fork_server_without_descriptors(context):
    with Executor(2, context) as executor:
        server = executor.submit(os.getppid).result()
        resource.prlimit(server, resource.RLIMIT_NOFILE, (8, 8))
        running = executor.submit(wait_for, "gate")
        while not running.running():
            time.sleep(0.01)
        print("new server:", executor.submit(os.getppid).result() != server)
        # The Executor looks for dead workers once a second.
        with suppress(TimeoutError):
            running.exception(2)
        Path("gate").touch()
        print("error:", running.exception())


def full_disk(_):
    import joblib
    import numpy

    import balancer.joblib_backend  # noqa: F401

    # A write beyond this limit fails, as on a full disk.
    resource.setrlimit(resource.RLIMIT_FSIZE, (1_000_000, 1_000_000))
    with joblib.parallel_config(backend="balancer", n_jobs=2):
        copies = joblib.Parallel()([joblib.delayed(numpy.copy)(numpy.ones(500_000))] * 3)
    print([int(copy.sum()) for copy in copies])


if __name__ == "__main__":
    globals()[sys.argv[1]](multiprocessing.get_context(sys.argv[2]))
