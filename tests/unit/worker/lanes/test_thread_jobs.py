"""A worker knows whether a thread still works for the request of a lane."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from contextvars import copy_context

from balancer.worker.lanes.lane import own_lane
from balancer.worker.lanes.thread_jobs import ThreadJobs
from tests.support.waiting import PATIENCE_S


def test_a_job_counts_for_its_own_lane_until_its_thread_has_finished_it():
    lane, other, may_end = object(), object(), threading.Event()
    context = copy_context()
    context.run(own_lane.set, lane)
    with closing(asyncio.new_event_loop()) as loop, ThreadJobs(loop, concurrency=2) as jobs:
        context.run(loop.run_in_executor, None, may_end.wait, PATIENCE_S)
        found = jobs.works_for(lane), jobs.works_for(other)
        may_end.set()
    assert found == (True, False)
    assert not jobs.works_for(lane)


def test_a_thread_of_another_pool_counts_while_it_runs_in_the_context_of_the_lane():
    lane, has_begun, may_end = object(), threading.Event(), threading.Event()
    context = copy_context()
    context.run(own_lane.set, lane)

    def job(context):
        context.run(lambda: (has_begun.set(), may_end.wait(PATIENCE_S)))

    with closing(asyncio.new_event_loop()) as loop, ThreadJobs(loop, concurrency=2) as jobs:
        with ThreadPoolExecutor(1) as other_pool:
            other_pool.submit(job, context)
            assert has_begun.wait(PATIENCE_S)
            was_working = jobs.works_for(lane)
            may_end.set()
        assert (was_working, jobs.works_for(lane)) == (True, False)
