"""The joblib backend with ``on``."""

import os
from concurrent.futures import ThreadPoolExecutor
from concurrent.futures.process import BrokenProcessPool

import dask
import pytest
from joblib import Parallel, delayed, effective_n_jobs, parallel_config

import balancer.joblib_backend  # noqa: F401
from tests.support.machines.dask_site import dask_site
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.system.engines.dask_calls import hold, machine, pids_in


@pytest.fixture(autouse=True)
def _one_local_cpu(monkeypatch):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with dask_site(tmp_path_factory.mktemp("dask")) as site:
        site.start_job(threads=4, MACHINE="plain")
        site.start_job(options=["--resources", "GPU=1"], MACHINE="gpu")
        yield site


def test_a_negative_n_jobs_counts_dasks_threads_and_never_means_the_program(site):
    with parallel_config(backend="balancer", on=site.on):
        counts = [effective_n_jobs(n_jobs) for n_jobs in (None, -1, -2, -5, 3, 1)]
    assert counts == [5, 5, 4, 2, 3, 1]


@pytest.mark.exhaustive
def test_the_workers_stay_if_an_estimator_resolves_n_jobs_itself(site):
    with parallel_config(backend="balancer", on=site.on), dask.annotate(resources={"GPU": 1}):
        runs = [Parallel(n_jobs)([delayed(os.getpid)()] * 2) for n_jobs in (-1, 5, -1)]
    assert len({pid for pids in runs for pid in pids}) == 1


def test_the_later_calls_have_the_annotations_too(site):
    with parallel_config(backend="balancer", on=site.on), dask.annotate(resources={"GPU": 1}):
        assert Parallel(batch_size=1)(map(delayed(machine), range(30))) == ["gpu"] * 30


@pytest.mark.exhaustive
def test_each_thread_gets_a_call_also_if_on_is_an_option_of_parallel(site, tmp_path):
    def run():
        with Parallel(backend="balancer", on=site.on) as parallel:
            return parallel([delayed(hold)(tmp_path / "pids", tmp_path / "go")] * 20)

    with ThreadPoolExecutor() as threads:
        results = threads.submit(run)
        try:
            wait_until(lambda: len(pids_in(tmp_path / "pids")) == 5)
        finally:
            (tmp_path / "go").touch()
    assert results.result() == ["whole"] * 20


@pytest.mark.exhaustive
def test_calls_wait_for_dasks_first_thread_instead_of_running_in_the_program(tmp_path):
    with dask_site(tmp_path) as site, parallel_config(backend="balancer", on=site.on):
        pids = Parallel(return_as="generator")([delayed(os.getpid)()] * 2)
        site.start_job()
        assert os.getpid() not in [*pids]


@pytest.mark.exhaustive
def test_a_scheduler_that_cannot_be_reached_is_named():
    address = f"tcp://127.0.0.1:{free_port()}"
    with (
        dask.config.set({"distributed.comm.timeouts.connect": "0.2s"}),
        parallel_config(backend="balancer", on=address),
        pytest.raises(BrokenProcessPool, match=f"Dask at {address} cannot be reached"),
    ):
        Parallel()([delayed(int)()])
