"""Run CPython's tests of ProcessPoolExecutor on ``Executor``.

Each test has a process of its own, which must neither hang nor leave a process behind. The exit
code is 1 if a test fails that DIFFERENCES does not name, or passes although it does. It is also 1
if fewer tests pass than PASSED_MIN, or if no test runs with ``--only``.

Some builds of Python come without these tests. Take them from CPython's source, with --suite.
"""

import argparse
import concurrent.futures
import gc
import importlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from balancer import Executor
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until

SUITE = "test.test_concurrent_futures"
CONTEXTS = ("spawn", "forkserver", "fork")
TEST_TIMEOUT_S = 300
PASSED_MIN = 135
"""Guards against a run that finds or passes only a part of the tests."""
SKIPPED = 3
HANGS = "it hangs, or has left processes"
MARK = "CPYTHON_TEST"
"""A variable by which all processes that a test has started are found."""

INTERNALS = "looks at attributes that only ProcessPoolExecutor has"
OWN_ERROR = "wants a broken pool, where the call gets the error of its own pickle"
DIFFERENCES = {
    "DeadlockTest.test_error_at_task_unpickle": OWN_ERROR,
    "DeadlockTest.test_exit_at_task_unpickle": OWN_ERROR,
    "DeadlockTest.test_error_during_result_unpickle_in_result_handler": OWN_ERROR,
    "DeadlockTest.test_exit_during_result_unpickle_in_result_handler": OWN_ERROR,
    "DeadlockTest.test_shutdown_deadlock_pickle": INTERNALS,
    "ExecutorTest.test_killed_child": "wants a dead worker to break the pool",
    "ExecutorTest.test_terminate_workers": INTERNALS,
    "ExecutorTest.test_kill_workers": INTERNALS,
    "ExecutorTest.test_force_shutdown_workers": INTERNALS,
    "ExecutorTest.test_force_shutdown_workers_invalid_op": INTERNALS,
    "ShutdownTest.test_del_shutdown": INTERNALS,
    "ShutdownTest.test_shutdown_no_wait": INTERNALS,
}
"""The tests that fail, by the end of their names, and why."""


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.faults.executor.cpython", description=__doc__
    )
    parser.add_argument("--only", default="", metavar="REGEX", help="run tests with such names")
    parser.add_argument("--jobs", type=int, default=2, help="tests at a time (default: 2)")
    parser.add_argument(
        "--suite", type=Path, metavar="DIR", help="the folder that has test_concurrent_futures"
    )
    parser.add_argument("--child", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.child:
        return run_here(options.child)
    with tempfile.TemporaryDirectory() as folder:
        make_test_package(Path(folder), options.suite)
        sys.path.insert(0, folder)
        try:
            names = [name for name in map(name_of, load()) if re.search(options.only, name)]
        except ModuleNotFoundError as error:
            parser.error(f"{error}: install the tests of this Python, or name their folder")
        with ThreadPoolExecutor(options.jobs) as threads:
            outcomes = dict(zip(names, threads.map(partial(run, folder), names), strict=True))
    return report(outcomes, passed_min=0 if options.only else PASSED_MIN)


def make_test_package(folder: Path, suite: Path | None) -> None:
    """Create a package ``test`` that has CPython's helpers and also the tests of ``suite``."""
    import test.support

    own = Path(test.support.__file__).parents[1]
    (folder / "test").mkdir()
    (folder / "test" / "__init__.py").write_text(f"__path__ = {[str(own), str(suite or own)]}\n")
    for module in [name for name in sys.modules if name.partition(".")[0] == "test"]:
        del sys.modules[module]


def load() -> Iterator[unittest.TestCase]:
    """Yield the tests of process pools."""
    suite = importlib.import_module(SUITE)
    parts = [path.stem for path in sorted(Path(suite.__file__).parent.glob("test_*.py"))]
    modules = [suite, *(importlib.import_module(f"{SUITE}.{part}") for part in parts)]
    values = [value for module in modules for value in vars(module).values()]
    for kind in dict.fromkeys(value for value in values if isinstance(value, type)):
        if getattr(kind, "ctx", None) in CONTEXTS and issubclass(kind, unittest.TestCase):
            yield from unittest.defaultTestLoader.loadTestsFromTestCase(kind)


def name_of(test: unittest.TestCase) -> str:
    return test.id().removeprefix(f"{SUITE}.")


# --- a process for each test ----------------------------------------------------------------------


def run(folder: str, name: str) -> str:
    """Run one test. Return ``passed``, ``skipped``, or why it failed."""
    command = [sys.executable, "-m", "tests.faults.executor.cpython", "--child", name]
    environment = {**os.environ, "PYTHONPATH": f"{folder}:{PROJECT}", MARK: name}
    with tempfile.TemporaryFile("w+") as errors:
        process = subprocess.Popen(
            command, env=environment, stdout=subprocess.DEVNULL, stderr=errors, cwd=folder
        )
        try:
            code = process.wait(TEST_TIMEOUT_S)
            wait_until(lambda: not processes_of(name))
        except subprocess.TimeoutExpired, AssertionError:
            for pid in processes_of(name):
                os.kill(pid, signal.SIGKILL)
            process.wait()
            return HANGS
        errors.seek(0)
        lines = [line for line in errors if re.match(r"\S*(Error|Exception|Exit|Pool)\b", line)]
    failure = [f"exit code {code}", *lines][-1].strip()
    return {0: "passed", SKIPPED: "skipped"}.get(code, failure)


def processes_of(name: str) -> list[int]:
    found = []
    for path in Path("/proc").glob("[0-9]*/environ"):
        try:
            if f"{MARK}={name}\0".encode() in path.read_bytes():
                found.append(int(path.parent.name))
        except OSError:
            pass  # it has just ended, or belongs to another user
    return found


def run_here(name: str) -> int:
    """Run one test in this process, with ``Executor`` in place of ProcessPoolExecutor."""
    kind = StartedExecutor if name.endswith("_timeout") else Executor
    concurrent.futures.ProcessPoolExecutor = kind  # type: ignore[misc]
    replace_in_programs()
    suite = unittest.TestSuite(test for test in load() if name_of(test) == name)
    for test in suite if name.endswith(tuple(DIFFERENCES)) else ():
        # It fails before it shuts its pool down, and the cleanup of its module waits for workers.
        test.addCleanup(shut_down_all_pools)
    result = unittest.TextTestRunner().run(suite)
    if not result.wasSuccessful() or suite.countTestCases() != 1:
        return 1
    return SKIPPED if result.skipped else 0


def shut_down_all_pools() -> None:
    for pool in [one for one in gc.get_objects() if type(one) is Executor]:
        pool.shutdown()


class StartedExecutor(Executor):
    """Has a worker from the beginning. Some tests want a result within five seconds, in which a
    busy machine may start none."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.submit(int).result()


def replace_in_programs() -> None:
    """Some tests run a program that imports the class by name."""
    from test.support import script_helper

    run_python = script_helper.run_python_until_end

    def run_with_executor(*arguments: str, **variables: str) -> object:
        *others, code = arguments
        ours = code.replace(
            "from concurrent.futures import Executor", "from balancer import Executor"
        )
        # With a variable, the interpreter does not ignore those that are there.
        return run_python(*others, ours, PYTHONPATH=os.environ["PYTHONPATH"], **variables)

    script_helper.run_python_until_end = run_with_executor


# --- the result -----------------------------------------------------------------------------------


def report(outcomes: dict[str, str], passed_min: int) -> int:
    surprises = []
    for name, outcome in outcomes.items():
        why = next((why for end, why in DIFFERENCES.items() if name.endswith(end)), None)
        has_failed = outcome not in ("passed", "skipped")
        is_surprise = has_failed != (why is not None) and outcome != "skipped"
        if is_surprise or outcome == HANGS:
            surprises.append(f"UNEXPECTED: {name}: {outcome} ({why})\n")
        elif has_failed:
            print(f"as known: {name}: {outcome} ({why})")
    print(*surprises, sep="", end="")  # last, where the end of a log shows them
    counts = {kind: [*outcomes.values()].count(kind) for kind in ("passed", "skipped")}
    failed = len(outcomes) - sum(counts.values())
    print(f"{counts['passed']} passed, {failed} failed, {counts['skipped']} skipped")
    if counts["passed"] < passed_min:
        print(f"UNEXPECTED: at least {passed_min} tests should pass")
        return 1
    if counts["skipped"] == len(outcomes):
        print("UNEXPECTED: no test has run")
        return 1
    return 1 if surprises else 0


if __name__ == "__main__":
    sys.exit(main())
