"""A ``HandlerError`` has the class and the traceback of the handler's exception."""

import copy
import pickle
import subprocess
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from balancer import Cluster, HandlerError
from tests.support.waiting import PATIENCE_S
from tests.system.python.failing_jobs import Failing

MODULE = "tests.system.python.failing_jobs"
OPTIONS: dict[str, dict[str, Any]] = {
    "local": {"workers": 0},
    "small max_body": {"workers": 1, "max_body": "200B"},
    "lanes": {"workers": 1, "concurrency": 4},
}


@pytest.fixture(scope="module", params=OPTIONS)
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(Failing, timeout=PATIENCE_S, **OPTIONS[request.param]) as running:
        yield running


def raised(cluster: Cluster, route: str, payload: Any) -> HandlerError:
    with pytest.raises(HandlerError) as caught:
        cluster.call(payload, route=route)
    assert caught.value.reply.attempts == 1
    return caught.value


def check_index_error(error: Any) -> None:
    assert type(error) is HandlerError
    assert (error.error_type, str(error)) == ("IndexError", "IndexError: list index out of range")
    assert "pages[0]" in error.traceback
    assert error.traceback in "".join(traceback.format_exception(error))


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("route", ["first", "awaited"])
def test_each_kind_of_call_gets_the_class_and_the_traceback(cluster: Cluster, route: str) -> None:
    error = raised(cluster, route, [])
    check_index_error(error)
    check_index_error(cluster.submit([], route=route).exception())
    reply = cluster.send([], route=route)
    assert (reply.error_type, reply.traceback) == ("IndexError", error.traceback)
    results = [*cluster.map([[], [7]] * 30, route=route, return_exceptions=True)]
    assert results[1::2] == [7] * 30
    for one in results[::2]:
        check_index_error(one)


def test_a_stream_gets_them_after_its_chunks(cluster: Cluster) -> None:
    chunks = cluster.stream.chunks([])
    assert next(chunks) == "begun"
    with pytest.raises(HandlerError) as caught:
        next(chunks)
    check_index_error(caught.value)
    with pytest.raises(HandlerError, match="after the first chunk") as caught:
        list(cluster.stream.late_decline(None))
    assert "raise Decline" in caught.value.traceback


def test_a_pickled_or_copied_error_keeps_them(cluster: Cluster) -> None:
    error = raised(cluster, "first", [])
    error.add_note("of order 7")
    unpickled = pickle.loads(pickle.dumps(error))  # noqa: S301
    for twin in (unpickled, copy.copy(error), copy.deepcopy(error)):
        check_index_error(twin)
        assert twin.__notes__ == ["of order 7"]


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize(
    ("kind", "error_type"),
    [
        ("own", f"{MODULE}.Corrupt"),
        ("inner", f"{MODULE}.Corrupt.Header"),
        ("huge", f"{MODULE}.Corrupt"),
        ("surrogate", f"{MODULE}.Corrupt"),
        ("unreadable", f"{MODULE}.Unreadable"),
        ("deep", "RecursionError"),
        ("exit", "SystemExit"),
    ],
)
def test_any_exception_has_a_bounded_traceback(
    cluster: Cluster, kind: str, error_type: str
) -> None:
    error = raised(cluster, "unusual", kind)
    assert error.error_type == error_type
    assert "in unusual" in error.traceback
    assert len(error.traceback) < 8100


def test_both_are_empty_if_the_handler_has_raised_nothing(cluster: Cluster) -> None:
    error = raised(cluster, "unsendable", None)
    assert (error.error_type, error.traceback, error.__cause__) == ("", "", None)


SCRIPT = """
from balancer import Cluster

class Corrupt(Exception): ...

def read(request):
    raise Corrupt

if __name__ == "__main__":
    for workers in (0, 1):
        with Cluster(read, workers=workers) as cluster:
            print(cluster.send(1).error_type)
"""


def test_a_class_of_the_script_has_one_name_with_and_without_workers(tmp_path: Path) -> None:
    (tmp_path / "pages.py").write_text(SCRIPT)
    command = [sys.executable, "pages.py"]
    output = subprocess.check_output(command, cwd=tmp_path, text=True, timeout=PATIENCE_S)
    assert output.split() == ["pages.Corrupt"] * 2
