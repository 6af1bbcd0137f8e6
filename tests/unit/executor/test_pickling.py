"""Arguments, results and exceptions travel between an Executor and its workers."""

import copy
import copyreg
import json
import sys
import threading
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from balancer import Executor
from tests.support.handlers import calls


@pytest.mark.slow
def test_an_exception_comes_with_its_traceback(executor: Executor) -> None:
    error = executor.submit(calls.refuse, 3).exception()
    assert isinstance(error, ValueError)
    assert "in refuse" in "".join(traceback.format_exception(error))


@pytest.mark.slow
@pytest.mark.parametrize(
    "create",
    [
        partial(calls.PaymentError, 402, "no money"),
        partial(calls.CodeError, 7),
        partial(calls.FrozenError, "tea", 3),
        partial(calls.DiskError, "/data"),
        partial(calls.ReducedError, 5),
        partial(FileNotFoundError, 2, "No such file", "rows.csv"),
        partial(ImportError, "no module", name="tea"),
        partial(UnicodeDecodeError, "utf-8", b"\xff", 0, 1, "invalid"),
        partial(json.JSONDecodeError, "unexpected", "{]", 1),
    ],
    ids=lambda create: create.func.__name__,
)
def test_an_exception_keeps_its_class_text_and_attributes(executor, create, monkeypatch) -> None:
    # If another test has imported Dask, every exception has a reducer of tblib, which comes first.
    monkeypatch.delitem(copyreg.dispatch_table, create.func, raising=False)

    def facts(error):
        names = ("code", "item", "filename", "errno", "name", "start", "pos", "is_rebuilt")
        return type(error), str(error), [getattr(error, name, None) for name in names]

    expected = copy.copy(create()) if create.func is calls.ReducedError else create()
    raised = executor.submit(calls.raise_new, create).exception()
    assert facts(raised) == facts(executor.submit(create).result()) == facts(expected)
    assert "in raise_new" in str(raised.__cause__)
    group = executor.submit(ExceptionGroup, "several", [create()]).result()
    assert facts(group.exceptions[0]) == facts(expected)


@pytest.mark.slow
def test_an_exception_that_cannot_be_pickled_keeps_its_text_and_place(executor: Executor) -> None:
    error = executor.submit(calls.fail_with_lock).exception()
    assert "KeyError: 'held'" in str(error)
    assert "in fail_with_lock" in "".join(traceback.format_exception(error))


@pytest.mark.parametrize(
    ("function", "argument", "error"),
    [
        (calls.double, threading.Lock(), "cannot pickle '_thread.lock'"),
        (calls.get_lock, None, "cannot pickle '_thread.lock'"),
        (calls.double, calls.Unloadable(), "not 3"),
        (calls.Unloadable, None, "not 3"),
        (sys.exit, "that is an answer", "that is an answer"),
    ],
)
def test_what_cannot_be_sent_fails_its_own_call(
    executor: Executor, function: Callable[..., Any], argument: object, error: str
) -> None:
    failed = executor.submit(function, *[argument] * (argument is not None))
    assert error in str(failed.exception())


def test_arguments_and_results_may_be_large(executor: Executor) -> None:
    data = bytes(5_000_000)
    assert executor.submit(bytes.__add__, data, data).result() == data + data
