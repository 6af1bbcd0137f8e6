"""Each call of ``Executor(on=…)`` obeys the annotations of Dask under which it was submitted."""

import threading

import dask
import pytest
from distributed import Client

from balancer import Executor, WorkerDied
from balancer.executor.on_dask import task_table
from tests.support.machines.dask_site import dask_site
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.engines.dask_calls import fail_at_first, hold, machine, pids_in

GPU = {"resources": {"GPU": 1}}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with dask_site(tmp_path_factory.mktemp("dask")) as site:
        site.start_job(options=["--name", "plain"], MACHINE="plain")
        site.start_job(options=["--name", "gpu", "--resources", "GPU=1"], MACHINE="gpu")
        yield site


@pytest.fixture(scope="module")
def executor(site):
    with Executor(on=site.on) as executor:
        yield executor


def test_each_call_runs_where_its_own_annotations_say(executor):
    calls = []
    for annotations in [GPU, {"workers": "plain"}, {"workers": lambda key: ["gpu"]}] * 4:
        with dask.annotate(**annotations):
            calls.append(executor.submit(machine))
    assert [call.result() for call in calls] == ["gpu", "plain", "gpu"] * 4


@pytest.mark.parametrize("options", [{}, {"chunksize": 2}, {"ordered": False}], ids=str)
def test_the_later_calls_of_a_map_have_the_annotations_of_the_map(executor, options):
    with dask.annotate(**GPU):
        results = executor.map(machine, range(8), buffersize=2, **options)
    with dask.annotate(workers="plain"):
        names = [one if isinstance(one, str) else one[1] for one in results]
    assert names == ["gpu"] * 8


@pytest.mark.parametrize(
    ("retries", "kind", "runs", "outcome"),
    [(2, "raise", 3, str), (lambda key: 1, "raise", 2, ValueError), (3, "crash", 3, str)],
    ids=["enough", "too few", "crash"],
)
def test_retries_repeat_a_failed_call_with_its_annotations(
    executor, tmp_path, caplog, retries, kind, runs, outcome
):
    with dask.annotate(retries=retries, **GPU):
        call = executor.submit(fail_at_first, tmp_path / "runs", 2, kind)
    assert type(call.exception() or call.result()) is outcome
    assert (tmp_path / "runs").read_text().split() == ["gpu"] * runs
    assert not caplog.text


def test_retries_do_not_repeat_a_killed_call(executor, tmp_path):
    with dask.annotate(retries=2):
        call = executor.submit(hold, tmp_path / "pids", tmp_path / "never")
    pids = wait_until(lambda: pids_in(tmp_path / "pids"))
    call.kill()
    assert type(call.exception(PATIENCE_S)) is WorkerDied
    assert pids_in(tmp_path / "pids") == pids


def test_a_higher_priority_overtakes_the_calls_in_dask_and_in_the_program(
    site, executor, tmp_path, monkeypatch
):
    def has_urgent_task(dask_worker):
        return any(task.priority[0] < 0 for task in dask_worker.state.constrained)

    monkeypatch.setattr(task_table, "WAITING_MAX", 2)
    with dask.annotate(**GPU), Client(site.on, set_as_default=False) as client:
        calls = [executor.submit(hold, tmp_path / "pids", tmp_path / "go")]
        try:
            wait_until(lambda: pids_in(tmp_path / "pids"))
            calls += [executor.submit(hold, tmp_path / "pids", tmp_path / "no") for _ in range(4)]
            with dask.annotate(priority=1):
                urgent = executor.submit(abs, -1)
            wait_until(lambda: any(client.run(has_urgent_task).values()))
            (tmp_path / "go").touch()
            assert urgent.result(PATIENCE_S) == 1
        finally:
            for call in reversed(calls):
                call.kill()


def test_one_warning_names_what_no_worker_has_while_other_calls_go_on(site, monkeypatch, caplog):
    monkeypatch.setattr("balancer.executor.on_dask.dask_manager.CHECK_EVERY_S", 0.2)
    monkeypatch.setattr(task_table, "WAITING_MAX", 2)
    needs = [{"resources": {"TPU": 1}}, {"resources": {"GPU": 2}}, {"workers": "absent"}]
    with Executor(on=site.on) as executor:
        try:
            for annotations in needs * 3:
                with dask.annotate(**annotations):
                    executor.submit(int)
            for _ in range(2000):
                with dask.annotate(workers="elsewhere", allow_other_workers=True):
                    assert executor.submit(abs, -1).result(PATIENCE_S) == 1
                if len(caplog.messages) >= len(needs):
                    break
        finally:
            executor.shutdown(cancel_futures=True)
    assert sorted(text.partition(":")[0] for text in caplog.messages) == [
        f"no Dask worker satisfies the annotation {what}"
        for what in ("resources (GPU)", "resources (TPU)", "workers (absent)")
    ]


@pytest.mark.parametrize(
    "unusable", [{"note": threading.Lock()}, {"priority": lambda key: key[1] * 4 + key[2]}]
)
def test_a_call_runs_without_an_annotation_that_cannot_work_for_it(executor, unusable, caplog):
    with dask.annotate(**unusable, **GPU):
        assert [executor.submit(machine).result(PATIENCE_S) for _ in range(2)] == ["gpu"] * 2
    [warning] = caplog.messages
    assert warning.startswith(
        f"the Dask annotation {next(iter(unusable))} (TypeError) cannot be used"
    )
