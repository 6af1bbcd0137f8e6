"""When a thread's job counts as late. The threads are real, and the test moves the clock."""

import asyncio
import threading
from contextlib import closing
from types import SimpleNamespace

import pytest

from balancer.worker.app import late_threads
from balancer.worker.app.late_threads import LateThreads, own_exchange
from balancer.worker.lifetime.recycling import RecycleLimits
from tests.support.waiting import NEVER_S, PATIENCE_S


class Worker:
    """Starts jobs for requests, and looks at them at chosen times."""

    def __init__(self, monkeypatch):
        self.logged, self.recycled = [], []
        self._now = 0.0
        self._gate = threading.Event()
        self._jobs = []
        monkeypatch.setattr(late_threads, "monotonic", lambda: self._now)
        monkeypatch.setattr(late_threads, "LOOK_EVERY_S", NEVER_S)
        monkeypatch.setattr(late_threads, "log_stack", lambda *told: self.logged.append(told[2]))

    def play(self, story, timeout_s):
        async def run():
            limits = RecycleLimits(None, None, self.recycled.append, background_timeout_s=timeout_s)
            self._settings = limits, timeout_s
            with closing(LateThreads(limits)) as self._watch:
                try:
                    await story()
                finally:
                    self._gate.set()

        asyncio.run(run())

    async def start_job(self, request, is_ended=True):
        task = SimpleNamespace(id=request)
        exchange = SimpleNamespace(task=task, is_ended=is_ended, client_has_left=False)
        has_begun = threading.Event()

        async def view():
            own_exchange.set(exchange)
            await asyncio.to_thread(lambda: has_begun.set() or self._gate.wait(PATIENCE_S))

        self._jobs.append(asyncio.create_task(view()))
        await asyncio.sleep(0)
        assert has_begun.wait(PATIENCE_S)
        return exchange

    def look_at(self, now):
        self._now = now
        self._watch._look(*self._settings)
        return self.logged


@pytest.fixture
def worker(monkeypatch):
    return Worker(monkeypatch)


@pytest.mark.parametrize("end", ["is_ended", "client_has_left"])
def test_the_limit_counts_from_the_end_of_the_request(worker, end):
    async def story():
        exchange = await worker.start_job("a", is_ended=False)
        assert worker.look_at(0) == worker.look_at(500) == []
        setattr(exchange, end, True)
        assert worker.look_at(501) == worker.look_at(600) == worker.recycled == []
        assert worker.look_at(601) == ["a"]

    worker.play(story, timeout_s=100)
    assert worker.recycled == ["a thread has run for longer than background_timeout (100s)"]


def test_several_late_jobs_recycle_the_worker_once(worker):
    async def story():
        await worker.start_job("a")
        await worker.start_job("b")
        assert worker.look_at(0) == []
        assert len(worker.look_at(30)) == len(worker.recycled) == 1

    worker.play(story, timeout_s=30)


@pytest.mark.parametrize(("timeout_s", "looks"), [(None, False), (9.0, True)])
def test_stacks_are_read_only_with_a_background_timeout(monkeypatch, timeout_s, looks):
    readings = []
    monkeypatch.setattr(late_threads, "LOOK_EVERY_S", 0.0)
    monkeypatch.setattr(late_threads, "stacks_of_other_threads", lambda: readings.append(1) or {})

    async def run():
        with closing(LateThreads(RecycleLimits(None, None, print, background_timeout_s=timeout_s))):
            await asyncio.sleep(0.001)  # this timer is due after that of the first look

    asyncio.run(run())
    assert bool(readings) == looks
