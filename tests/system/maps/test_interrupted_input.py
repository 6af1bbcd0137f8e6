"""A KeyboardInterrupt while a ``map`` reads its input cancels the calls that wait."""

from contextlib import contextmanager
from functools import partial

import pytest

from balancer import Cluster, Executor
from tests.support.waiting import NEVER_S, wait_until
from tests.system.maps.journal_calls import stamp

WAITING = 20


@pytest.fixture(scope="module")
def executor():
    with Executor(1, timeout=NEVER_S) as started:
        yield started


@pytest.fixture(scope="module")
def cluster():
    with Cluster(stamp, workers=1, try_timeout=NEVER_S) as started:
        yield started


@pytest.fixture
def ran(tmp_path):
    """Return the folder in which each call of ``inputs`` leaves a file."""
    (folder := tmp_path / "ran").mkdir()
    return folder


def inputs(ran, error=KeyboardInterrupt):
    yield from ({"began": str(ran / str(number))} for number in range(WAITING))
    raise error


@contextmanager
def busy(submit, gate, ran):
    """Keep the only worker busy during the block, and then let it run all that still waits."""
    began = ran.with_name("began")
    submit({"began": str(began), "gate": gate.path})
    try:
        wait_until(began.exists)
        yield
    finally:
        gate.open()
    submit(0).result()


def wait_for_empty_queue(cluster):
    wait_until(lambda: cluster.status()["queue"]["length"] == 0)


@pytest.mark.parametrize("options", [{}, {"ordered": False}, {"chunksize": 2}], ids=str)
def test_an_executor_runs_no_waiting_call(executor, options, gate, ran):
    with busy(partial(executor.submit, stamp), gate, ran), pytest.raises(KeyboardInterrupt):
        executor.map(stamp, inputs(ran), **options)
    assert not [*ran.iterdir()]


def test_another_error_lets_an_executor_run_the_submitted_calls(executor, gate, ran):
    with busy(partial(executor.submit, stamp), gate, ran), pytest.raises(OSError, match="unread"):
        executor.map(stamp, inputs(ran, OSError("unreadable")))
    assert len([*ran.iterdir()]) == WAITING


@pytest.mark.parametrize("has_journal", [False, True])
def test_a_cluster_runs_no_waiting_call(cluster, has_journal, gate, ran, tmp_path):
    remote = cluster.function(stamp, journal=tmp_path / "journal.db" if has_journal else None)
    with busy(cluster.submit, gate, ran):
        with pytest.raises(KeyboardInterrupt):
            list(remote.map(inputs(ran)))
        wait_for_empty_queue(cluster)
    assert not [*ran.iterdir()]
