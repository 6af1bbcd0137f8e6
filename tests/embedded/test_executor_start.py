"""How the workers of an Executor start, and what may go wrong with it."""

import subprocess
import sys
import tempfile
import threading
import traceback
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path
from pickle import PicklingError

import pytest

from balancer import Executor
from balancer.embedded import pickled_calls, private_directory
from balancer.worker.handler import load
from tests.embedded import calls
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.system

NOTEBOOK = """
from balancer import Executor
factor = None
def set_factor():
    global factor
    factor = 10
def multiply(number):
    return factor * number
with Executor(1, initializer=set_factor) as executor:
    print(list(executor.map(multiply, [1, 2])))
    def multiply(number):
        return factor * number + 1
    print(list(executor.map(multiply, [1, 2])))
"""


def test_no_other_cluster_runs_pickled_calls() -> None:
    with pytest.raises(RuntimeError, match="serves only the cluster of an Executor"):
        load("balancer.embedded.call_runner:CallRunner")


def test_nobody_can_replace_the_directory_of_its_sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as name:  # tmp_path is too long for sockets
        parent = Path(name)
        parent.chmod(0o777)
        monkeypatch.setattr(private_directory, "parent_of_sockets", lambda: parent)
        with pytest.raises(BrokenProcessPool, match=name):
            Executor(1).submit(int)
        assert list(parent.iterdir()) == []
        parent.chmod(0o1777)
        with Executor(1) as executor:
            executor.submit(int)
            [made] = parent.glob("failover-executor-*")
            assert made.stat().st_mode & 0o777 == 0o700


def test_an_initializer_that_fails_says_why() -> None:
    with Executor(1, initializer=calls.refuse, initargs=(3,)) as executor:
        for _ in range(2):
            with pytest.raises(BrokenProcessPool, match="ValueError: not 3"):
                executor.submit(calls.double, 1).result()


def test_without_cloudpickle_a_notebook_is_told_what_is_missing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def of_notebook() -> None: ...

    of_notebook.__module__ = "__main__"
    monkeypatch.setattr(pickled_calls, "IS_AVAILABLE", False)
    monkeypatch.setattr(pickled_calls, "can_import_main", lambda: False)
    with pytest.raises(PicklingError, match="install cloudpickle"):
        pickled_calls.check_call(of_notebook)
    pickled_calls.check_call(abs)


def test_without_cloudpickle_a_function_without_a_name_is_told_what_is_missing(monkeypatch) -> None:
    nameless = [lambda: 1, calls.make_local()]
    with Executor(1) as executor:
        assert [executor.submit(function).result() for function in nameless] == [1, 1]
        monkeypatch.setattr(pickled_calls, "IS_AVAILABLE", False)
        for function in nameless:
            for call in ((function,), (calls.double, function)):
                error = executor.submit(*call).exception()
                assert "failover-cluster[notebook]" in "".join(traceback.format_exception(error))
        error = executor.submit(calls.double, threading.Lock()).exception()
        assert "cloudpickle" not in str(getattr(error, "__notes__", ""))


def test_a_notebook_needs_no_module() -> None:
    """Its functions are sent by value, and find what the initializer has set."""
    shown = subprocess.run(
        [sys.executable],
        input=NOTEBOOK,
        cwd=PROJECT,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )
    assert (shown.stdout, shown.stderr) == ("[10, 20]\n[11, 21]\n", "")


def test_workers_start_as_they_are_needed(tmp_path: Path) -> None:
    with Executor(2) as executor:
        for number in range(5):
            assert executor.submit(calls.double, number).result() == 2 * number
        (first,) = executor._processes.values()
        meeting = [executor.submit(calls.meet, tmp_path) for _ in range(2)]
        pids = {future.result(PATIENCE_S) for future in meeting}
        assert first.pid in pids
        assert pids == {*executor._processes}
        first.kill()
        first.join()
        assert not first.is_alive()
