"""Clusters that a Python program starts, and that end with it."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer import Cluster
from balancer.errors import ClusterFailed, NoRoute
from balancer.protocol.control.runtime_directory import path_of
from tests.support.handlers import embedded_jobs as jobs
from tests.support.programs import program
from tests.support.waiting import PATIENCE_S, wait_until


def test_a_function_answers_and_the_cluster_can_be_steered() -> None:
    with Cluster(jobs.double, workers=1, try_timeout="20s") as cluster:
        assert cluster.call(21) == 42
        assert list(cluster.map(range(50))) == [2 * number for number in range(50)]
        with pytest.raises(NoRoute, match=r"'half'.* double"):
            cluster.call.half(3)
        cluster.scale(2)
        wait_until(lambda: [one["state"] for one in cluster.status()["workers"]] == ["idle"] * 2)
        before = {worker["pid"] for worker in cluster.status()["workers"]}
        cluster.restart()
        wait_until(lambda: not before & {one["pid"] for one in cluster.status()["workers"]})
        with pytest.raises(ValueError, match="no worker"):
            cluster.restart("nobody-1")
    assert not path_of(cluster.name).exists()


def test_when_it_returns_each_handler_can_answer() -> None:
    with Cluster(
        [jobs.only_text, "tests.support.handlers.embedded_jobs:double"], workers=1
    ) as cluster:
        assert cluster.call("a") == "a, attempt 1"
        assert cluster.call(3) == 6


def test_a_call_of_another_thread_is_answered_before_the_cluster_ends(tmp_path, caplog) -> None:
    def release_while_it_drains() -> None:
        wait_until(lambda: "draining" in caplog.text)
        (tmp_path / "slow").touch()

    caplog.set_level("INFO", "balancer")
    with (
        ThreadPoolExecutor(2) as threads,
        Cluster(jobs.note_and_wait, workers=1, **jobs.LONG_LIMITS) as cluster,
    ):
        call = threads.submit(cluster.call, [str(tmp_path), "slow", True])
        wait_until((tmp_path / "begun").exists)
        threads.submit(release_while_it_drains)
    assert call.result() == "slow"


def test_a_program_with_a_closed_stderr_can_have_a_cluster(monkeypatch) -> None:
    with open(os.devnull, "w") as closed:
        pass
    monkeypatch.setattr(sys, "stderr", closed)
    with Cluster(jobs.speak, workers=1) as cluster:
        assert cluster.call("é") == "é"


def test_a_worker_can_have_a_cluster_of_its_own() -> None:
    with Cluster(jobs.ask_another, workers=1) as cluster:
        assert cluster.call(3) == 6


@pytest.mark.parametrize(
    ("handler", "options", "error", "text"),
    [
        (jobs.double, {"wokers": 2}, ValueError, "did you mean 'workers'?"),
        (jobs.double, {"worker": 2}, ValueError, "did you mean 'workers'?"),
        (jobs.double, {"try_timeout": "soon"}, ValueError, "try_timeout"),
        (jobs.double, {"retries": 2}, ValueError, r"@task\(retries=…\) above the function"),
        (jobs.double, {"weight": 3}, ValueError, "is an option of a single pool"),
        ([], {}, ValueError, "at least one handler"),
        (lambda request: request, {}, ValueError, "or run this callable with balancer.Executor"),
        ("tests.support.handlers.embedded_jobs:dubble", {}, ClusterFailed, "did you mean 'double'"),
    ],
)
def test_a_cluster_that_cannot_start_raises_with_the_cause(
    handler: object, options: dict[str, object], error: type[Exception], text: str
) -> None:
    with pytest.raises(error, match=text):
        Cluster(handler, **options)


@pytest.mark.parametrize("end", ["killed after a fork", "returns", "collects", "interrupted"])
def test_a_cluster_ends_with_its_owner_however_that_ends(end: str) -> None:
    with program("-m", "tests.system.python.owner", end) as owner:
        assert owner.stdout is not None
        name = owner.stdout.readline().strip()
        assert name.startswith("py-")
        wait_until(lambda: not path_of(name).exists(), what="its directory is removed last")


def test_a_child_that_is_forked_without_the_hooks_of_python_exits_and_leaves_the_cluster() -> None:
    with program("-m", "tests.system.python.forking_server") as server:
        output, errors = server.communicate(timeout=PATIENCE_S)
    assert output == "42\n0 2\n", errors


def test_a_script_without_a_guard_is_told_so() -> None:
    with program("tests/system/python/unguarded.py") as script:
        _, errors = script.communicate(timeout=PATIENCE_S)
    assert script.returncode == 1
    last = errors.splitlines()[-1]
    assert last.startswith("balancer.errors.ClusterFailed: each worker process imports this script")
    assert last.endswith("if __name__ == '__main__':")
    assert "cannot start" not in errors
    wait_until(lambda: not path_of(f"py-{script.pid}-1").exists(), what="its end")


def test_a_function_defined_below_the_main_guard_gets_a_hint() -> None:
    with program("tests/system/python/late_function.py") as script:
        _, errors = script.communicate(timeout=PATIENCE_S)
    assert errors.rstrip().endswith("above that line, or in an importable module")
