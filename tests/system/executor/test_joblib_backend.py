"""joblib runs its calls on an Executor, and a crash does not end the other calls."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from fractions import Fraction
from functools import partial
from multiprocessing.reduction import ForkingPickler
from pathlib import Path

import joblib
import numpy
import pytest
from joblib import Parallel, delayed

from balancer import WorkerDied
from balancer.joblib_backend import BalancerBackend
from tests.support.handlers import calls
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until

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


def test_parallel_returns_results_in_order() -> None:
    assert Parallel()(delayed(calls.double)(number) for number in range(1000)) == [
        *range(0, 2000, 2)
    ]


def test_lambdas_are_sent_by_value() -> None:
    offset = 3
    assert Parallel()(delayed(lambda number: number + offset)(n) for n in range(3)) == [3, 4, 5]


def test_a_script_without_a_main_guard_works(tmp_path: Path) -> None:
    """Its functions and classes are then sent by value, as in joblib's own backends."""
    (tmp_path / "script.py").write_text(SCRIPT)
    shown = subprocess.run(
        [sys.executable, tmp_path / "script.py"], capture_output=True, text=True, timeout=PATIENCE_S
    )
    assert (shown.stdout, shown.stderr) == ("[3, 4]\n", "")


def test_a_call_can_use_joblib_itself() -> None:
    def thread_of(_: object) -> str:
        return threading.current_thread().name

    def in_threads(number: int) -> list[str]:
        return Parallel(n_jobs=2)(delayed(thread_of)(number) for _ in range(2))

    names = Parallel()(delayed(in_threads)(number) for number in range(2))
    assert "MainThread" not in {name for pair in names for name in pair}


def test_a_generator_can_stay_open_while_others_run() -> None:
    slowly = Parallel(return_as="generator")(delayed(calls.double)(n) for n in range(500))
    assert next(slowly) == 0
    assert Parallel()(delayed(calls.double)(number) for number in range(3)) == [0, 2, 4]
    assert [*slowly] == [*range(2, 1000, 2)]


def test_the_first_error_ends_the_other_calls() -> None:
    with Parallel() as parallel:
        with pytest.raises(WorkerDied):
            parallel([delayed(calls.hang)(), delayed(calls.crash)()])
        assert parallel(delayed(calls.double)(number) for number in range(3)) == [0, 2, 4]
        with pytest.raises(ValueError, match="not 3"):
            parallel([delayed(calls.refuse)(3)])


def test_ctrl_c_ends_all_calls(tmp_path: Path) -> None:
    """Both calls have begun before the signal, so that it does not interrupt a worker's start."""

    def hang(owner: int, interrupts: bool) -> None:
        calls.meet(tmp_path)
        if interrupts:
            os.kill(owner, signal.SIGINT)
        calls.hang()

    with pytest.raises(KeyboardInterrupt):
        Parallel()(delayed(hang)(os.getpid(), interrupts) for interrupts in (True, False))
    first, second = (int(file.name) for file in tmp_path.iterdir())
    wait_until(lambda: not is_alive(first) and not is_alive(second))


def test_the_workers_end_with_the_block(tmp_path: Path) -> None:
    with joblib.parallel_config(backend="balancer", n_jobs=2):
        pids = Parallel()(delayed(calls.meet)(tmp_path) for _ in range(2))
        assert Parallel()([delayed(os.getpid)()])[0] in pids
    wait_until(lambda: not any(map(is_alive, pids)))


def test_the_options_are_those_of_an_executor(tmp_path: Path) -> None:
    options = {"retries": 1, "initializer": os.chdir, "initargs": [tmp_path]}
    with joblib.parallel_config(backend="balancer", n_jobs=2, **options):
        assert Parallel()([delayed(calls.crash_once)(tmp_path / "marker")]) == ["survived"]
        assert Parallel()([delayed(os.getcwd)()]) == [str(tmp_path)]
    with pytest.raises(TypeError, match="no argument 'retry'"):
        Parallel(backend="balancer", n_jobs=2, retry=1)([delayed(os.getpid)()])


@pytest.mark.parametrize("timeout", [None, 1])
def test_quick_calls_are_sent_together_unless_a_timeout_counts_for_each(timeout) -> None:
    backend = BalancerBackend(timeout=timeout)
    backend.configure(n_jobs=2)
    backend.batch_completed(batch_size=1, duration=0.001)
    assert (backend.compute_batch_size() > 1) == (timeout is None)


def test_joblib_is_imported_before_the_timeout_of_the_first_call_begins() -> None:
    backend = BalancerBackend()
    backend.configure(n_jobs=2)
    assert backend.submit(partial(calls.has_imported, "joblib")).result(PATIENCE_S)


def test_writes_to_a_memory_map_reach_its_file(tmp_path: Path) -> None:
    table = numpy.memmap(tmp_path / "table", float, "w+", shape=(3, 2))
    Parallel()(delayed(calls.write_first)(row) for row in table)
    assert table.tolist() == [[1, 0]] * 3


def test_a_large_array_is_written_once_for_each_use_and_is_then_removed(tmp_path: Path) -> None:
    array = numpy.zeros(200_000)
    with Parallel(temp_folder=tmp_path, batch_size=1) as parallel:
        for first in (0, 5):
            array[0] = first
            [(seen, file)] = set(parallel(delayed(calls.write_first)(array) for _ in range(6)))
            assert seen == first + 1  # each call has written to its own copy
            assert Path(file).is_relative_to(tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_the_thread_limit_and_idle_timeout_options_of_loky_apply() -> None:
    with joblib.parallel_config("balancer", n_jobs=2, inner_max_num_threads=5):
        assert Parallel()([delayed(os.getenv)("MKL_NUM_THREADS")]) == ["5"]
    with joblib.parallel_config("balancer", n_jobs=2, idle_worker_timeout=0.5):
        [pid] = Parallel()([delayed(os.getpid)()])
        wait_until(lambda: not is_alive(pid))
        assert Parallel()([delayed(calls.double)(2)]) == [4]


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("order", ["C", "F"])
@pytest.mark.parametrize("mode", ["r+", "c"])
def test_each_view_of_a_memory_map_arrives_as_it_is(tmp_path: Path, order, mode) -> None:
    (tmp_path / "table").write_bytes(bytes(8 * 12))
    table = numpy.memmap(tmp_path / "table", "int64", mode, shape=(3, 4), order=order)
    table[:] = numpy.arange(12).reshape(3, 4)
    views = [
        table,
        table.T,
        table[::-1],
        table[1:, ::-2],
        table.T[1:3],
        table[:, 1],
        table[:0:-1].T,
    ]
    expected = [view.tolist() for view in views]
    assert Parallel()(delayed(numpy.ndarray.tolist)(view) for view in views) == expected
    assert [one.tolist() for one in Parallel()(map(delayed(numpy.asarray), views))] == expected


@pytest.mark.parametrize("size_bytes", [8, 2**21])
def test_a_call_may_write_to_its_copy_of_a_read_only_array(size_bytes) -> None:
    array = numpy.frombuffer(bytes(size_bytes))
    [(seen, _)] = Parallel()([delayed(calls.write_first)(array)])
    assert (seen, array[0]) == (1, 0)


def test_a_class_that_goes_by_value_may_hold_its_own_class_method() -> None:
    class Model:
        @classmethod
        def check(cls):
            return cls.__name__

    Model.validators = [Model.check]
    assert Parallel()([delayed(lambda: Model.validators[0]())()]) == ["Model"]


def test_reducers_that_are_registered_with_multiprocessing_are_left_out(monkeypatch) -> None:
    """PyTorch registers one that shares the memory of a tensor with every call."""
    monkeypatch.setitem(ForkingPickler._extra_reducers, Fraction, lambda _: (str, ("shared",)))
    assert Parallel()([delayed(calls.double)(Fraction(1, 2))]) == [1]
