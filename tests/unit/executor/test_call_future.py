"""The future of a call: waiting in asyncio, callbacks, and ``kill``."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from balancer import Executor, WorkerDied
from tests.support.handlers import calls
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.mark.slow
def test_asyncio_can_wait_for_it(executor: Executor) -> None:
    async def run() -> list[Any]:
        loop = asyncio.get_running_loop()
        runs = [loop.run_in_executor(executor, calls.double, number) for number in range(3)]
        crash = loop.run_in_executor(executor, calls.crash)
        return await asyncio.gather(*runs, crash, return_exceptions=True)

    *results, error = asyncio.run(run())
    assert results == [0, 2, 4]
    assert isinstance(error, WorkerDied)


@pytest.mark.slow
def test_asyncio_can_stop_waiting_for_a_call(executor: Executor, tmp_path: Path) -> None:
    async def run() -> int:
        loop = asyncio.get_running_loop()
        call = loop.run_in_executor(executor, calls.wait_for, tmp_path / "release")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(call, 0.05)
        (tmp_path / "release").touch()
        return await loop.run_in_executor(executor, calls.double, 2)

    assert asyncio.run(run()) == 4


@pytest.mark.slow
def test_a_callback_that_exits_costs_no_other_call(executor: Executor, tmp_path: Path) -> None:
    """The result of a call may be SystemExit, which its callback then raises."""
    has_callback = tmp_path / "has_callback"
    left = executor.submit(calls.exit_after, has_callback)
    left.add_done_callback(lambda future: future.result())
    has_callback.touch()
    futures = [executor.submit(calls.double, number) for number in range(4)]
    assert [future.result(PATIENCE_S) for future in futures] == [0, 2, 4, 6]


@pytest.mark.slow
def test_a_killed_call_is_not_retried_and_costs_no_other(tmp_path: Path) -> None:
    runs, release = tmp_path / "runs", tmp_path / "release"
    with Executor(1, retries=3) as executor:
        running = executor.submit(calls.append_and_wait, runs, release)
        waiting = [executor.submit(calls.double, number) for number in range(9)]
        wait_until(lambda: runs.exists() and runs.read_text())
        assert not running.cancel()
        assert waiting[0].kill()
        assert running.kill()
        assert "your program has killed the call" in str(running.exception(PATIENCE_S))
        assert [future.result(PATIENCE_S) for future in waiting[1:]] == [*range(2, 18, 2)]
        assert waiting[0].cancelled()
        assert not waiting[1].kill()
    assert runs.read_text() == "run\n"


@pytest.mark.slow
def test_a_future_that_the_program_has_completed_keeps_its_result(tmp_path: Path) -> None:
    """The call still runs, so the Executor meets the finished future at its start and its end."""
    release = tmp_path / "release"
    with Executor(1) as executor:
        executor.submit(calls.wait_for, release)
        completed = executor.submit(calls.double, 1)
        completed.set_result("set by the program")
        release.touch()
        assert executor.submit(calls.double, 2).result(PATIENCE_S) == 4
    assert completed.result() == "set by the program"
