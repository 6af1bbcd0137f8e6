"""``Executor.map`` with ``return_exceptions`` and ``ordered``."""

import itertools
import signal
import sys
import weakref
from concurrent.futures.process import BrokenProcessPool
from functools import partial
from operator import call

import pytest

from balancer import Executor, WorkerDied
from tests.support.handlers import calls
from tests.support.waiting import wait_until

JOBS = [partial(abs, -1), calls.crash, partial(int, "x"), partial(sys.exit, 3), partial(abs, -2)]
both_orders = pytest.mark.parametrize("ordered", [True, False])


@pytest.mark.slow
@both_orders
def test_each_failure_takes_the_place_of_its_result(executor, ordered):
    results = list(executor.map(call, JOBS, return_exceptions=True, ordered=ordered))
    if not ordered:
        results = [dict(results)[job] for job in JOBS]
    assert [type(one) for one in results] == [int, WorkerDied, ValueError, RuntimeError, int]
    assert repr(results[3].__cause__) == "SystemExit(3)"


@pytest.mark.slow
@both_orders
def test_without_return_exceptions_a_failure_is_raised_and_ends_the_map(executor, ordered):
    items = iter(["x", "1"])
    with pytest.raises(ValueError, match="invalid literal"):
        next(executor.map(int, items, buffersize=1, ordered=ordered))
    assert list(items) == ["1"]


@pytest.mark.slow
@both_orders
def test_ctrl_c_and_workers_that_cannot_start_are_no_failures_of_an_item(executor, ordered):
    options = {"return_exceptions": True, "ordered": ordered}
    with pytest.raises(KeyboardInterrupt):
        next(executor.map(signal.default_int_handler, [signal.SIGINT], [None], **options))
    with (
        Executor(1, initializer=calls.leave, initargs=[1]) as broken,
        pytest.raises(BrokenProcessPool, match="cannot start"),
    ):
        next(broken.map(abs, [1], **options))


@pytest.mark.slow
def test_unordered_results_pass_a_slow_call(executor, tmp_path):
    gate = tmp_path / "gate"
    jobs = [partial(wait_until, gate.exists), *(partial(abs, -number) for number in range(4))]
    pairs = executor.map(call, jobs, ordered=False, buffersize=2)
    assert list(itertools.islice(pairs, 4)) == list(zip(jobs[1:], range(4), strict=True))
    gate.touch()
    assert [job for job, _ in pairs] == jobs[:1]


def sign_and_wait(sign, gate):
    sign.touch()
    wait_until(gate.exists)


@pytest.mark.slow
@both_orders
def test_closing_a_map_cancels_the_calls_that_have_not_begun(executor, tmp_path, ordered):
    gate, late = tmp_path / "gate", tmp_path / "late"
    signs = [tmp_path / "first", tmp_path / "second"]

    def jobs():
        yield int
        yield from (partial(sign_and_wait, sign, gate) for sign in signs)
        # Both waiting calls may be sent to one worker at first, and the other is then still free.
        wait_until(lambda: all(sign.exists() for sign in signs))
        yield late.touch

    results = executor.map(call, jobs(), ordered=ordered)
    next(results)
    results.close()
    gate.touch()
    wait_until(lambda: not executor._manager.open)
    assert not late.exists()


@pytest.mark.parametrize("chunksize", [1, 2])
def test_the_item_is_the_argument_or_the_tuple_of_several(executor, chunksize):
    options = {"ordered": False, "chunksize": chunksize}
    assert dict(executor.map(len, [(), (1,), (1, 2)], **options)) == {(): 0, (1,): 1, (1, 2): 2}
    assert dict(executor.map(pow, [2, 3], [3, 2], **options)) == {(2, 3): 8, (3, 2): 9}


def test_an_unordered_map_keeps_no_pair_that_it_has_yielded(executor):
    pairs = executor.map(
        set, ({number} for number in itertools.count()), ordered=False, buffersize=1
    )
    references = [weakref.ref(one) for one in next(pairs)]
    next(pairs)
    wait_until(lambda: not any(reference() for reference in references))


def test_chunks_are_refused_with_return_exceptions(executor):
    with pytest.raises(ValueError, match="leave out chunksize"):
        executor.map(abs, [1], chunksize=2, return_exceptions=True)
