"""The journals in ``stored/`` were written by earlier releases. Each later one opens them whole.

Never write these files again. For a new format, add a folder.
"""

import importlib
import os
import shutil
from concurrent.futures import Future
from functools import partial
from pathlib import Path

import pytest

from balancer import Cluster, Executor, HandlerError, Journal, JournalError, WorkerDied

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


def test_format_1_is_read_as_it_is_and_gets_its_inputs_from_a_map(stored, capsys):
    journal = Journal(stored / "cluster.db")
    before = Path(journal).read_bytes()
    assert (len(journal), list(journal.results())) == (2, [(None, 2), (None, 3)])
    assert Path(journal).read_bytes() == before
    with Cluster("math:sqrt", workers=0) as cluster:
        assert [list(cluster.map([9], journal=journal)) for _ in range(2)] == [[3], [3]]
    assert capsys.readouterr().err.count("count as those of the present code") == 1
    assert dict(journal.results()) == {None: 2, 9: 3}


def test_format_2_knows_its_code_its_settings_and_its_files(tmp_path, monkeypatch):
    folder = shutil.copytree(Path(__file__).with_name("stored") / "format2", tmp_path / "stored")
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    shutil.copy("stored_jobs.txt", "stored_jobs.py")
    os.utime("rate.txt", ns=(0, 10**18))
    price, journal = importlib.import_module("stored_jobs").price, Journal("executor.db")
    assert dict(journal.results()) == {1: 600, 2: 300}
    [(given, error)] = journal.failures()
    assert (given, type(error)) == (0, ZeroDivisionError)

    def run(factor):
        with Idle(1) as executor:
            return list(executor.map(partial(price, "rate.txt", factor), [1, 2], journal=journal))

    assert [run(1), run(10), run(5)] == [[60, 30], [600, 300], ["has run again"] * 2]
    os.utime("rate.txt")
    assert run(1) == ["has run again"] * 2
    monkeypatch.setitem(price.__globals__, "UNITS", {"b"})
    with pytest.raises(JournalError, match=r"^stored_jobs\.UNITS has changed"):
        run(1)


def test_a_cluster_s_journal_gives_each_result_and_each_failure(stored, capsys):
    path = stored / "cluster.db"
    with Cluster("math:sqrt", workers=0) as cluster:
        assert list(cluster.map([9, 4], journal=path)) == [3, 2]
    assert "2 of 2 results came from the journal" in capsys.readouterr().err
    [(given, error)] = Journal(path).failures()
    assert (given, type(error), str(error)) == (-1, HandlerError, "ValueError: math domain error")
    assert (error.status, error.reason, error.reply.worker) == (500, "handler_error", "sqrt-1")
