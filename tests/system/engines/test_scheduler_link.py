"""The connection of an Executor to Dask, whose event loop is run here one iteration at a time."""

import asyncio
import os
import time

import pytest
from distributed import Client

from balancer.executor.on_dask.scheduler_link import SchedulerLink
from balancer.executor.pickles.pickling import Deferred, plain_dumps
from tests.support.machines.dask_site import dask_site
from tests.support.waiting import wait_until

pytestmark = pytest.mark.exhaustive


@pytest.fixture
def site(tmp_path):
    with dask_site(tmp_path) as site:
        yield site


def run_once(loop):
    loop.call_soon(loop.stop)
    loop.run_forever()


def test_a_result_arrives_whenever_another_task_is_released(site):
    """Dask's client fetches the results of several tasks in one request, which must survive the
    release of one of them."""
    site.start_job()
    loop, results = asyncio.new_event_loop(), {}
    link = SchedulerLink(loop, results.__setitem__, pytest.fail)
    loop.run_until_complete(link.connect(site.on, (), print))

    def run_until(condition):
        wait_until(lambda: loop.run_until_complete(asyncio.sleep(0.01)) or condition())

    with Client(site.on, set_as_default=False) as watcher:
        for iterations in range(12):
            released, wanted = f"released-{iterations}", f"wanted-{iterations}"
            link.submit({released: plain_dumps(Deferred(time.sleep, 0.2))}, {})
            run_until(lambda key=released: key in str((watcher.processing(), watcher.has_what())))
            wait_until(lambda key=released: key in str(dict(watcher.has_what())))
            time.sleep(0.05)  # the scheduler collects its messages to a client for some time
            for _ in range(iterations):
                run_once(loop)
            link.release(released)
            link.submit({wanted: plain_dumps(Deferred(os.fspath, "whole"))}, {})
            run_until(lambda key=wanted: key in results)
            assert results[wanted] == "whole"
            link.release(wanted)
    loop.run_until_complete(link.close())
    loop.close()
