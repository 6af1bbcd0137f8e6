"""When joblib runs the calls in the program, one warning names the options that do not apply."""

import os
import subprocess
import sys

import pytest

from tests.support.processes import python_path
from tests.support.waiting import PATIENCE_S

SCRIPT = """
import multiprocessing, os, _multiprocessing
{preparation}
from joblib import Parallel, delayed, parallel_config
import balancer.joblib_backend

with parallel_config(backend="balancer", {options}):
    print(*(Parallel()([delayed(os.getpid)()]) == [os.getpid()] for _ in range(2)))
with balancer.Executor(1) as executor:
    print(executor.submit(os.getpid).result() == os.getpid())
"""
DAEMONIC = "multiprocessing.current_process().daemon = True"
NO_SEMAPHORES = """
class SemLock(_multiprocessing.SemLock):
    def __new__(cls, *arguments, **keywords):
        raise FileNotFoundError("/dev/shm")
_multiprocessing.SemLock = SemLock
"""
ONE_CPU = "os.environ['LOKY_MAX_CPU_COUNT'] = '1'"


def run(preparation, options):
    command = [sys.executable, "-c", SCRIPT.format(preparation=preparation, options=options)]
    environment = os.environ | {"PYTHONPATH": python_path()}
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=2 * PATIENCE_S
    )


@pytest.mark.parametrize(
    ("preparation", "options", "named"),
    [
        ("", "n_jobs=1, timeout=5, retries=1", "timeout, retries"),
        (ONE_CPU, "memory_limit='1GiB'", "memory_limit"),
        (DAEMONIC, "n_jobs=2, retries=1", "retries"),
        (NO_SEMAPHORES, "n_jobs=2, timeout=5", "timeout"),
    ],
    ids=["n_jobs=1", "one CPU", "daemonic", "no /dev/shm"],
)
def test_one_warning_names_the_options_and_an_executor_helps(preparation, options, named):
    done = run(preparation, options)
    assert done.stdout == "True True\nFalse\n", done.stderr
    assert done.stderr.count("do not apply") == 1
    assert f"do not apply: {named}." in done.stderr


@pytest.mark.parametrize(
    ("options", "is_in_program"), [("n_jobs=1, retries=0", True), ("n_jobs=2, retries=1", False)]
)
def test_there_is_no_warning_without_such_options_or_with_workers(options, is_in_program):
    done = run(ONE_CPU, options)
    assert (done.stdout.split()[:2], done.stderr) == ([str(is_in_program)] * 2, "")
