"""``Executor(on=…)`` if one Dask worker cannot start workers, or crashes on every call."""

import signal
import traceback
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager
from threading import Thread

import dask
import pytest
from distributed import Client, Status
from joblib import Parallel, delayed, parallel_config

import balancer.joblib_backend  # noqa: F401
from balancer import Executor, WorkerDied
from tests.support.machines.dask_site import dask_site, end_job
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.system.engines.dask_calls import (
    crash_on,
    fail_at_first,
    hold,
    machine,
    pids_in,
    raise_frozen,
    refuse_on,
    work,
)

UNFIT = {"initializer": refuse_on, "initargs": ["bad"]}
LEFT_OUT = "leaves out a Dask worker"


def start(site, name, *options):
    return site.start_job(options=["--name", name, *options], MACHINE=name)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with dask_site(tmp_path_factory.mktemp("dask")) as site:
        start(site, "good")
        start(site, "bad", "--resources", "GPU=1")
        yield site


@pytest.fixture
def record(tmp_path):
    return tmp_path / "machines"


def address_of(site, name):
    with Client(site.on, set_as_default=False) as client:
        [address] = client.nthreads([name])
    return address


@contextmanager
def busy(site, name, folder):
    """Occupy the only thread of a machine, so that Dask sends further calls to the other one."""
    with Executor(on=site.on) as executor:
        try:
            with dask.annotate(workers=[name]):
                executor.submit(hold, folder / "pids", folder / "go")
            wait_until(lambda: pids_in(folder / "pids"))
            yield
        finally:
            (folder / "go").touch()


def wait_for_move(site):
    """Wait until the Executor has moved a call, which then has a higher priority."""

    def is_moved(dask_scheduler):
        return any(task.priority[0] < 0 for task in dask_scheduler.tasks.values())

    with Client(site.on, set_as_default=False) as client:
        wait_until(lambda: client.run_on_scheduler(is_moved))


@pytest.mark.parametrize(
    "annotations", [{}, pytest.param({"workers": ["good", "bad"]}, marks=pytest.mark.exhaustive)]
)
def test_an_unfit_machine_is_left_out_with_one_warning(site, tmp_path, caplog, annotations):
    with Executor(on=site.on, **UNFIT) as executor, dask.annotate(**annotations):
        with busy(site, "good", tmp_path):
            calls = [executor.submit(machine) for _ in range(10)]
            wait_until(lambda: LEFT_OUT in caplog.text or any(call.done() for call in calls))
            assert any([call.cancel() for call in calls])  # noqa: C419 (cancel all that wait)
        assert {call.result() for call in calls if not call.cancelled()} == {"good"}
        assert {*executor.map(machine, range(20), chunksize=2)} == {"good"}
    [warning] = [text for text in caplog.messages if "Dask worker" in text]
    assert address_of(site, "bad") in warning
    assert "no driver" in warning


@pytest.mark.exhaustive
def test_joblib_goes_on_beside_an_unfit_machine(site, tmp_path, caplog):
    with parallel_config(backend="balancer", on=site.on, **UNFIT):
        with busy(site, "good", tmp_path):
            results = Parallel(return_as="generator")(map(delayed(machine), range(20)))
            wait_until(lambda: LEFT_OUT in caplog.text)
        assert [*results] == ["good"] * 20


@pytest.mark.exhaustive
def test_a_call_that_only_an_unfit_machine_can_take_fails_with_the_cause(site):
    with Executor(on=site.on, **UNFIT) as executor, dask.annotate(resources={"GPU": 1}):
        error = executor.submit(machine).exception(PATIENCE_S)
    assert type(error) is BrokenProcessPool
    assert "no driver" in str(error)


@pytest.mark.exhaustive
def test_the_calls_fail_if_an_unfit_machine_is_the_first_to_arrive(tmp_path):
    with dask_site(tmp_path) as site, Executor(on=site.on, **UNFIT) as executor:
        calls = [executor.submit(machine) for _ in range(3)]
        start(site, "bad")
        assert all("no driver" in str(call.exception(PATIENCE_S)) for call in calls)


def test_once_a_call_has_run_the_calls_wait_for_a_fit_machine(tmp_path, caplog):
    with dask_site(tmp_path) as site, Executor(on=site.on, **UNFIT) as executor:
        job = start(site, "first")
        assert executor.submit(machine).result(PATIENCE_S) == "first"
        end_job(job, signal.SIGKILL)
        start(site, "bad")
        calls = [executor.submit(machine) for _ in range(3)]
        wait_until(lambda: "only unfit workers" in caplog.text or calls[0].done())
        start(site, "next")
        assert [call.result(PATIENCE_S) for call in calls] == ["next"] * 3


def test_the_last_retry_does_not_wait_for_a_paused_machine(tmp_path, record):
    def pause(dask_worker):
        dask_worker.memory_manager.memory_pause_fraction = False  # or Dask would resume it
        dask_worker.status = Status.paused

    def is_paused(dask_scheduler):
        return not dask_scheduler.running

    with dask_site(tmp_path) as site, Client(site.on, set_as_default=False) as client:
        start(site, "paused")
        client.run(pause)
        wait_until(lambda: client.run_on_scheduler(is_paused))
        start(site, "free")
        executor = Executor(on=site.on, retries=2)
        try:
            assert executor.submit(fail_at_first, record, 2, "crash").result(PATIENCE_S) == "good"
        finally:
            executor.kill_workers()
    assert record.read_text().split() == ["free"] * 3


@pytest.mark.parametrize("retries", [2, pytest.param(5, marks=pytest.mark.exhaustive)])
def test_the_last_of_several_retries_runs_on_another_machine(site, tmp_path, record, retries):
    with Executor(on=site.on, retries=retries) as executor, busy(site, "good", tmp_path):
        call = executor.submit(crash_on, "bad", record)
        wait_for_move(site)
    assert call.result() == "good"
    assert record.read_text().split() == ["bad"] * retries + ["good"]


@pytest.mark.parametrize(("retries", "annotations"), [(1, {}), (2, {"resources": {"GPU": 1}})])
@pytest.mark.exhaustive
def test_a_single_retry_stays_and_so_does_one_without_another_machine(
    site, tmp_path, record, retries, annotations
):
    with (
        Executor(on=site.on, retries=retries) as executor,
        busy(site, "good", tmp_path),
        dask.annotate(**annotations),
    ):
        error = executor.submit(crash_on, "bad", record).exception(PATIENCE_S)
    assert len(error.tries) == retries + 1
    assert record.read_text().split() == ["bad"] * (retries + 1)


@pytest.mark.exhaustive
def test_the_last_retry_on_the_only_machine_precedes_the_next_call(site, record):
    with Executor(on=site.on, retries=2) as executor, dask.annotate(workers=["bad"]):
        executor.submit(fail_at_first, record, 2, "crash")
        wait_until(record.exists)
        seen = executor.submit(record.read_text)
    assert seen.result().split() == ["bad"] * 3


@pytest.mark.parametrize("how", ["kill", "kill_workers"])
@pytest.mark.exhaustive
def test_a_moved_call_can_be_killed_while_it_waits(site, tmp_path, record, monkeypatch, how):
    monkeypatch.setattr("balancer.executor.on_dask.dask_manager.ANSWER_S", NEVER_S)
    with Executor(on=site.on, retries=2) as executor, busy(site, "good", tmp_path):
        call = executor.submit(crash_on, "bad", record)
        wait_for_move(site)
        Thread(target=getattr(call if how == "kill" else executor, how)).start()
        assert type(call.exception(PATIENCE_S)) is WorkerDied
    assert record.read_text().split() == ["bad"] * 2


@pytest.mark.exhaustive
def test_a_moved_call_returns_if_the_other_machine_leaves(tmp_path, record):
    with dask_site(tmp_path) as site, Executor(on=site.on, retries=2) as executor:
        job = start(site, "good")
        holding = executor.submit(hold, tmp_path / "pids", tmp_path / "go")
        try:
            wait_until(lambda: pids_in(tmp_path / "pids"))
            start(site, "bad")
            call = executor.submit(crash_on, "bad", record)
            wait_for_move(site)
            end_job(job, signal.SIGKILL)
        finally:
            (tmp_path / "go").touch()
        assert len(call.exception(PATIENCE_S).tries) == 3
        assert holding.result(PATIENCE_S) == "whole"
    assert record.read_text().split() == ["bad"] * 3


def test_an_error_names_its_machine_but_not_in_its_message(site):
    with Executor(on=site.on) as executor, dask.annotate(workers=["bad"]):
        calls = [executor.submit(work, "crash"), executor.submit(work, "raise")]
        calls += executor.schedule(work, ["hang"], timeout=0.1), executor.submit(raise_frozen)
    address = address_of(site, "bad")
    for error in (call.exception() for call in calls):
        assert address in "".join(traceback.format_exception(error))
        assert address not in str(error)
