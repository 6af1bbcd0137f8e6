"""Calls that leave programs, Executors and memory in their worker.

They are not in the test's module, because each worker would then import pytest.
"""

import fcntl
import os
import subprocess
import time

from balancer import Executor

LIMIT_BYTES = 100 << 20
TOO_MANY_BYTES = 120 << 20
"""Well above the limit, because a forked worker may free some of the memory that it has inherited,
and may then use that much more."""
kept = []


def start_program(**options):
    kept.append(subprocess.Popen(["sleep", "120"], start_new_session=True, **options))
    return kept[-1].pid


def give_lock_to_program_and_exit(path):
    with open(path, "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        start_program(stdout=file)
        os._exit(0)


def in_inner_executor(function, *args):
    kept.append(Executor(1))
    return kept[-1].submit(function, *args).result()


def kill_inner_workers():
    kept[-1].kill_workers()


def keep_memory(seconds):
    kept.append(b"x" * TOO_MANY_BYTES)
    time.sleep(seconds)
