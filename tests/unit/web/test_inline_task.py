"""A coroutine that starts and resumes without a turn of the event loop."""

import asyncio

import pytest

from balancer.web.inline_task import InlineTask, Wakeup


def test_it_starts_and_resumes_at_once_and_may_await_asyncio():
    async def work():
        steps.append("started")
        await wakeup
        steps.append("resumed")
        await asyncio.sleep(0)
        await asyncio.to_thread(int)
        done.set()

    async def main():
        InlineTask(work()).step()
        assert steps == ["started"]
        wakeup(None)
        assert steps == ["started", "resumed"]
        await done.wait()

    steps, wakeup, done = [], Wakeup(), asyncio.Event()
    asyncio.run(main())


@pytest.mark.parametrize("cancels_itself", [False, True])
def test_a_cancelled_one_takes_no_further_step(cancels_itself):
    async def work():
        try:
            if cancels_itself:
                task.cancel()
            await wakeup
            steps.append("resumed")
        except asyncio.CancelledError:
            steps.append("cancelled")
            raise

    async def main():
        task.step()
        task.cancel()
        wakeup(None)
        await asyncio.sleep(0)

    steps, wakeup = [], Wakeup()
    task = InlineTask(work())
    asyncio.run(main())
    assert steps == ["cancelled"]
