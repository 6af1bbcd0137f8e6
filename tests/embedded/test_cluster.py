"""Clusters that a Python program starts, and that end with it."""

import asyncio
import os
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

import pytest

from balancer import Cluster
from balancer.control.runtime_directory import path_of
from balancer.errors import ClusterFailed, HandlerError, NoRoute, Unavailable
from tests.embedded import jobs
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until


def test_a_function_answers_and_the_cluster_can_be_steered() -> None:
    with Cluster(jobs.double, workers=1, try_timeout="5s") as cluster:
        assert cluster.call(21) == 42
        assert list(cluster.map(range(50))) == [2 * number for number in range(50)]
        cluster.scale(2)
        wait_until(lambda: [one["state"] for one in cluster.status()["workers"]] == ["idle"] * 2)
        before = {worker["pid"] for worker in cluster.status()["workers"]}
        cluster.restart()
        wait_until(lambda: not before & {one["pid"] for one in cluster.status()["workers"]}, 30)
        with pytest.raises(ValueError, match="no worker"):
            cluster.restart("nobody-1")
    assert not path_of(cluster.name).exists()


def test_when_it_returns_each_handler_can_answer() -> None:
    with Cluster([jobs.only_text, "tests.embedded.jobs:double"]) as cluster:
        assert cluster.call("a") == "a, attempt 1"
        assert cluster.call(3) == 6


def test_a_call_of_another_thread_is_answered_before_the_cluster_ends() -> None:
    with ThreadPoolExecutor(1) as threads, Cluster(jobs.linger, workers=1) as cluster:
        call = threads.submit(cluster.send, 0.5)
        wait_until(lambda: cluster.status()["workers"][0]["state"] == "busy")
    assert call.result().body == 0.5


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
        (jobs.double, {"wokers": 2}, ValueError, "the nearest is 'workers'"),
        (jobs.double, {"try_timeout": "soon"}, ValueError, "try_timeout"),
        (jobs.double, {"retries": 2}, ValueError, r"@task\(retries=…\) above it"),
        (jobs.double, {"weight": 3}, ValueError, "belongs to one pool"),
        ([], {}, ValueError, "at least one handler"),
        (lambda request: request, {}, ValueError, "or run this one with balancer.Executor"),
        ("tests.embedded.jobs:dubble", {}, ClusterFailed, "did you mean 'double'"),
    ],
)
def test_what_cannot_start_says_why(
    handler: object, options: dict[str, object], error: type[Exception], text: str
) -> None:
    with pytest.raises(error, match=text):
        Cluster(handler, **options)


@contextmanager
def program(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(
        [sys.executable, *arguments],
        cwd=PROJECT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    "end", ["killed", "killed after a fork", "returns", "collects", "interrupted"]
)
def test_a_cluster_ends_with_its_owner_however_that_ends(end: str) -> None:
    with program("-m", "tests.embedded.owner", end) as owner:
        assert owner.stdout is not None
        name = owner.stdout.readline().strip()
        assert name.startswith("py-")
        wait_until(lambda: not path_of(name).exists(), what="its directory is removed last")


@pytest.mark.parametrize(
    ("path", "error", "name"),
    [
        ("unguarded.py", "balancer.errors.ClusterFailed", "py"),
        ("unguarded_executor.py", "concurrent.futures.process.BrokenProcessPool", "executor"),
    ],
)
def test_a_script_without_a_guard_is_told_so(path: str, error: str, name: str) -> None:
    with program(f"tests/embedded/{path}") as script:
        _, errors = script.communicate(timeout=30)
    assert script.returncode == 1
    last = errors.splitlines()[-1]
    assert last.startswith(f"{error}: each worker process imports this script")
    assert last.endswith("if __name__ == '__main__':")
    assert "cannot start" not in errors
    wait_until(lambda: not path_of(f"{name}-{script.pid}-1").exists(), what="its end")


@pytest.mark.parametrize("kind", ["Cluster", "Executor"])
def test_a_function_below_the_guard_is_told_to_stand_above_it(kind: str) -> None:
    with program("tests/embedded/late_function.py", kind) as script:
        _, errors = script.communicate(timeout=30)
    assert errors.rstrip().endswith("so define functions and classes above that line")


def test_without_workers_the_handlers_run_in_this_process() -> None:
    with Cluster([jobs.only_text, jobs.double], workers=0) as cluster:
        assert cluster.call("a") == "a, attempt 1"
        assert list(cluster.map([1, "b", 2])) == [2, "b, attempt 1", 4]
        with pytest.raises(HandlerError, match="TypeError"):
            cluster.call(None)
        with pytest.raises(ValueError, match="workers=0"):
            cluster.status()
    with Cluster(jobs.only_text, workers=0) as cluster, pytest.raises(Unavailable):
        cluster.call(3)
    pools = [{"handler": jobs.only_text, "routes": ["text"]}, "tests.cluster.jobs:Pictures"]
    with Cluster(pools, workers=0) as cluster:
        assert cluster.call("a", route="text") == "a, attempt 1"
        assert cluster.call("a", route="crop") == ["cropped", "a"]
        with pytest.raises(NoRoute):
            cluster.call("a", route="rotate")
    with Cluster([jobs.record, jobs.double], workers=0) as cluster:
        assert cluster.call(3) == 6
    with Cluster(jobs.record, workers=0) as cluster:
        assert cluster.call(3) is None


@pytest.mark.parametrize("handler", [jobs.fail, jobs.fail_async, jobs.fail_later])
def test_a_debugger_finds_the_frame_of_the_handler(handler: Callable[[Any], Any]) -> None:
    with Cluster(handler, workers=0) as cluster:
        calls: list[Callable[[], object]] = [
            lambda: cluster.call("x"),
            lambda: cluster.submit("x").result(),
            lambda: list(cluster.map(["x"])),
            lambda: list(cluster.stream("x")),
        ]
        for call in calls:
            with pytest.raises(HandlerError, match="KeyError: 'x'") as caught:
                call()
            *_, (frame, _) = traceback.walk_tb(caught.value.__traceback__)
            assert (frame.f_code.co_name, frame.f_locals["request"]) == (handler.__name__, "x")


def test_async_handlers_run_in_this_process_too() -> None:
    async def ask_from_a_loop(cluster: Cluster) -> object:
        return cluster.call(4)

    with Cluster(jobs.async_double, workers=0) as cluster:
        assert cluster.call(3) == 6
        assert asyncio.run(ask_from_a_loop(cluster)) == 8
        with ThreadPoolExecutor(4) as threads:
            assert list(threads.map(cluster.call, range(100))) == [*range(0, 200, 2)]
    with Cluster(jobs.async_ask_itself, workers=0) as cluster:
        jobs.clusters[:] = [cluster]
        with pytest.raises(HandlerError, match="cannot wait for another one"):
            cluster.call(1)


def test_ctrl_c_ends_the_call_of_an_async_handler() -> None:
    with (
        Cluster(jobs.async_interrupt, workers=0) as cluster,
        pytest.raises(HandlerError, match="KeyboardInterrupt"),
    ):
        cluster.call(1)
