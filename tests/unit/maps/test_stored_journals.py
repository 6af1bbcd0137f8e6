"""The journals in ``stored/`` were written by earlier releases. Each later one opens them whole.

Never write these files again. For a new format, add a folder.
"""

import shutil
from concurrent.futures import Future
from pathlib import Path

import pytest

from balancer import Cluster, Executor, HandlerError, Journal, WorkerDied

VALUES = [None, 1, 1, 2.5, "é", b"\0", (1, [2]), {"a": {"b", "c"}}, Path("in/a.jpg")]


@pytest.fixture
def stored(tmp_path):
    return shutil.copytree(Path(__file__).with_name("stored") / "format1", tmp_path / "stored")


class Idle(Executor):
    def submit(self, *arguments):
        future = Future()
        future.set_result("has run again")
        return future


def test_an_executor_s_journal_gives_each_result_and_each_failure(stored):
    path, names = stored / "executor.db", [{"x": value} for value in VALUES]
    with Idle(1) as executor:
        results = list(executor.map(eval, ["[x]"] * len(names), names, journal=path))
    assert results == [[value] for value in VALUES]
    (first, raised), (second, died) = Journal(path).failures()
    assert (first, repr(raised)) == (("1 / 0", {"x": 0}), "ZeroDivisionError('division by zero')")
    assert (second, type(died)) == (("__import__('os')._exit(3)", {"x": 0}), WorkerDied)
    assert str(died) == "the worker process that ran the call exited with code 3"
    assert [one.why for one in died.tries] == ["died"]


def test_a_cluster_s_journal_gives_each_result_and_each_failure(stored, capsys):
    path = stored / "cluster.db"
    with Cluster("math:sqrt", workers=0) as cluster:
        assert list(cluster.map([9, 4], journal=path)) == [3, 2]
    assert "2 of 2 results came from the journal" in capsys.readouterr().err
    [(given, error)] = Journal(path).failures()
    assert (given, type(error), str(error)) == (-1, HandlerError, "ValueError: math domain error")
    assert (error.status, error.reason, error.reply.worker) == (500, "handler_error", "sqrt-1")
