"""``submit`` and ``map`` take their function and their arguments as they are at that moment."""

import importlib
import os
import sys
import tracemalloc
from functools import partial
from multiprocessing import Pipe
from operator import getitem

import pytest

from balancer import Executor
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.fixture(scope="module")
def executor():
    with Executor(1) as executor:
        yield executor


@pytest.fixture
def release(executor, tmp_path):
    """Keep the worker busy until the function that this returns is called."""
    gate = tmp_path / "gate"
    executor.submit(wait_until, gate.exists)
    yield gate.touch
    gate.touch()


@pytest.mark.parametrize("padding_bytes", [0, 10_000, 2_000_000])
def test_a_waiting_call_has_its_arguments_as_they_were(executor, release, padding_bytes):
    settings, futures = {"padding": bytearray(padding_bytes + 1)}, []
    for depth in range(40):
        settings["depth"] = settings["padding"][-1] = depth
        futures.append(executor.submit(lambda one: (one["depth"], one["padding"][-1]), settings))
    release()
    assert [one.result() for one in futures] == [(depth, depth) for depth in range(40)]


@pytest.mark.parametrize("table", [bytearray(1 << 20), [*range(300_000)]], ids=type)
def test_one_large_argument_is_not_copied_for_each_waiting_call(executor, release, table):
    tracemalloc.start()
    try:
        futures = [executor.submit(lambda _, one: len(one), "a" * n, table) for n in range(120)]
        used_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    release()
    assert {one.result() for one in futures} == {len(table)}
    assert used_bytes < 60 << 20


def test_waiting_calls_with_a_pipe_hold_no_descriptors(executor, release):
    reader, writer = Pipe(duplex=False)
    with reader, writer:
        before = len(os.listdir("/dev/fd"))
        results = executor.map(partial(type(writer).send, writer), range(200))
        assert len(os.listdir("/dev/fd")) < before + 50
        release()
        assert [reader.recv() for _ in results] == [*range(200)]


class Counted:
    """Counts how often a process pickles it."""

    dumps = 0

    def __reduce__(self):
        Counted.dumps += 1
        return Counted, ()


@pytest.mark.parametrize("options", [{}, {"chunksize": 3}, {"buffersize": 2}], ids=str)
def test_a_map_sends_its_function_once(executor, options):
    held, before = Counted(), Counted.dumps
    assert all(executor.map(lambda _: bool(held), range(20), **options))
    assert Counted.dumps - before == 1


def test_a_worker_forgets_the_function_of_an_ended_map(executor):
    def count_held():
        import gc

        gc.collect()
        return sum(type(one) is Counted for one in gc.get_objects())

    held = Counted()
    assert [*executor.map(lambda _: bool(held), [1])] == [True]
    wait_until(lambda: executor.submit(count_held).result() == 0)


def test_two_maps_that_are_read_in_turns_keep_their_own_values(executor):
    class Prices:
        discount = 0

    full = executor.map(lambda price: price - Prices.discount, [100] * 6, buffersize=1)
    Prices.discount = 10
    sale = executor.map(lambda price: price - Prices.discount, [100] * 6, buffersize=1)
    assert [*zip(full, sale, strict=True)] == [(100, 90)] * 6


def test_each_call_of_an_importable_function_gets_its_own_state(executor):
    assert [*executor.map(partial(list.pop, [1, 2, 3]), [-1] * 3)] == [3, 3, 3]


def test_an_item_that_the_function_holds_is_the_same_object(executor):
    names = {Counted(): "a", Counted(): "b"}
    assert [*executor.map(partial(getitem, names), names)] == ["a", "b"]


def test_a_function_that_cannot_be_pickled_fails_each_call_of_a_map(executor):
    errors = executor.map(partial(print, (one for one in ())), "ab", return_exceptions=True)
    assert [type(one) for one in errors] == [TypeError] * 2


def test_a_call_raises_after_its_module_was_reloaded(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "reloaded_rates.py").write_text("def gross(net): return net + 7")
    rates = importlib.import_module("reloaded_rates")
    try:
        with Executor(1) as executor:
            assert executor.submit(rates.gross, 100).result() == 107
            importlib.reload(rates)
            for function in rates.gross, lambda net: rates.gross(net):
                with pytest.raises(RuntimeError, match="'reloaded_rates' was reloaded"):
                    executor.submit(function, 100).result()
    finally:
        del sys.modules["reloaded_rates"]


def test_a_module_that_submits_during_its_import_starts_no_chain_of_workers(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "eager_jobs.py").write_text(
        "from balancer import Executor\n"
        "def work(): ...\n"
        f"with Executor(1, timeout={PATIENCE_S}) as executor: executor.submit(work).result()"
    )
    with pytest.raises(RuntimeError, match="submits its own function while it is being imported"):
        importlib.import_module("eager_jobs")
