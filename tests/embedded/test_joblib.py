"""joblib runs its calls on an Executor, and a crash does not end the other calls."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import joblib
import pytest
from joblib import Parallel, delayed

import balancer.joblib_backend  # noqa: F401 - registers the backend
from balancer import CallTimedOut, WorkerDied
from tests.embedded import calls
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

SCRIPT = """
from joblib import Parallel, delayed, parallel_config
import balancer.joblib_backend

class Size:
    def __init__(self, width):
        self.width = width

def half(size):
    Parallel(backend="balancer")  # workers know the backend, too
    return Size(size.width // factor)

factor = 2
with parallel_config(backend="balancer", n_jobs=2):
    sizes = Parallel()(delayed(half)(Size(width)) for width in [6, 8])
print([size.width for size in sizes if isinstance(size, Size)])
"""


@pytest.fixture(scope="module", autouse=True)
def workers() -> Iterator[None]:
    with joblib.parallel_config(backend="balancer", n_jobs=2):
        yield


def test_it_returns_results_in_order() -> None:
    assert Parallel()(delayed(calls.double)(number) for number in range(5000)) == [
        *range(0, 10_000, 2)
    ]


def test_lambdas_are_sent_by_value() -> None:
    offset = 3
    assert Parallel()(delayed(lambda number: number + offset)(n) for n in range(3)) == [3, 4, 5]


def test_a_script_may_forget_to_ask_whether_it_is_the_main_program(tmp_path: Path) -> None:
    """Its functions and classes are then sent by value, as in joblib's own backends."""
    (tmp_path / "script.py").write_text(SCRIPT)
    shown = subprocess.run(
        [sys.executable, tmp_path / "script.py"], capture_output=True, text=True, timeout=60
    )
    assert (shown.stdout, shown.stderr) == ("[3, 4]\n", "")


def test_a_call_can_use_joblib_itself() -> None:
    def in_threads(number: int) -> list[str]:
        return Parallel(n_jobs=2)(delayed(thread_of)(number) for _ in range(2))

    names = Parallel()(delayed(in_threads)(number) for number in range(2))
    assert "MainThread" not in {name for pair in names for name in pair}


def thread_of(_: object) -> str:
    return threading.current_thread().name


def test_a_generator_can_stay_open_while_others_run() -> None:
    slowly = Parallel(return_as="generator")(delayed(calls.double)(n) for n in range(500))
    assert next(slowly) == 0
    assert Parallel()(delayed(calls.double)(number) for number in range(3)) == [0, 2, 4]
    assert [*slowly] == [*range(2, 1000, 2)]


@pytest.mark.parametrize(
    ("function", "error"), [(calls.refuse, ValueError), (calls.crash, WorkerDied)]
)
def test_the_first_error_ends_the_other_calls(
    function: Callable[[int], None], error: type[Exception]
) -> None:
    with Parallel() as parallel:
        with pytest.raises(error):
            parallel([delayed(calls.hang)(), delayed(function)(3)])
        assert parallel(delayed(calls.double)(number) for number in range(3)) == [0, 2, 4]


def test_ctrl_c_ends_all_calls() -> None:
    [pid] = Parallel()([delayed(os.getpid)()])
    with pytest.raises(KeyboardInterrupt):
        Parallel()([delayed(os.kill)(os.getpid(), signal.SIGINT), delayed(calls.hang)()])
    wait_until(lambda: not is_alive(pid))


def test_the_workers_end_with_the_block() -> None:
    with joblib.parallel_config(backend="balancer", n_jobs=2):
        first, second = (
            {*Parallel()(delayed(calls.get_pid_after)(0.01) for _ in range(4))} for _ in range(2)
        )
        assert first & second
    wait_until(lambda: not any(map(is_alive, first | second)))


def test_the_options_are_those_of_an_executor(tmp_path: Path) -> None:
    markers = [tmp_path / str(number) for number in range(3)]
    with joblib.parallel_config(backend="balancer", n_jobs=2, retries=1):
        results = Parallel()(delayed(calls.crash_once)(marker) for marker in markers)
    assert results == ["survived"] * 3
    with pytest.raises(TypeError, match="no argument 'retry'"):
        Parallel(backend="balancer", n_jobs=2, retry=1)([delayed(os.getpid)()])


def test_a_timeout_counts_for_each_call() -> None:
    """Quick calls would otherwise be sent together with those that follow."""
    with joblib.parallel_config(backend="balancer", n_jobs=2, timeout=1):
        lasting = [0.0] * 100 + [0.3] * 8
        assert len(Parallel()(delayed(calls.get_pid_after)(s) for s in lasting)) == len(lasting)
        with pytest.raises(CallTimedOut):
            Parallel()([delayed(calls.hang)()])


def test_the_import_of_joblib_does_not_count_toward_a_timeout(tmp_path, monkeypatch) -> None:
    (tmp_path / "sitecustomize.py").write_text(
        "import sys, time\n"
        "sys.addaudithook(lambda e, args: e == 'import' and args[0] == 'joblib' and time.sleep(2))"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with joblib.parallel_config(backend="balancer", n_jobs=2, timeout=1.5):
        assert Parallel()([delayed(abs)(-1)]) == [1]


def test_an_initializer_runs_with_its_arguments(tmp_path) -> None:
    parallel = Parallel(backend="balancer", n_jobs=2, initializer=os.chdir, initargs=[tmp_path])
    assert parallel([delayed(os.getcwd)()]) == [str(tmp_path)]
