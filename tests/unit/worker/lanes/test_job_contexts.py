"""The context of a thread's job is found, however the job is wrapped."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial

import pytest

from balancer.system.process.threads.stacks import stacks_of_other_threads
from balancer.worker.lanes.job_contexts import context_of_job, possible_contexts
from tests.support.waiting import PATIENCE_S


def call(function, *arguments):
    return function(*arguments)


def as_argument(*job):
    return (call, *job)


def in_partial(*job):
    return (partial(call, *job),)


def in_closure(function, *arguments):
    def wrapper(*arguments):
        return function(*arguments) or wrapper or never_set

    return (wrapper, *arguments)
    never_set = None


def in_pool(*job):
    pool = ThreadPoolExecutor(1)
    pool.submit(*job)
    pool.shutdown(wait=False)


def in_thread(function, *arguments):
    threading.Thread(target=function, args=arguments).start()


class Waiter:
    """A function for another thread, which waits there until the end of the test."""

    def __init__(self):
        self.has_begun, self.may_end = threading.Event(), threading.Event()

    def __call__(self):
        self.thread = threading.current_thread()
        self.has_begun.set()
        return self.may_end.wait(PATIENCE_S)

    def stack(self):
        assert self.has_begun.wait(PATIENCE_S)
        return stacks_of_other_threads()[self.thread.ident]


@pytest.fixture
def waiter():
    yield (waiter := Waiter())
    waiter.may_end.set()
    waiter.thread.join()


@pytest.mark.parametrize(
    "wrappers",
    [[], [in_closure], [as_argument], [in_partial], [in_closure, as_argument, in_partial] * 3],
)
def test_the_job_of_to_thread_is_found_in_any_wrappers(waiter, wrappers):
    context = copy_context()
    job = [partial(context.run, waiter)]
    for wrap in wrappers:
        job = wrap(*job)
    in_pool(*job)
    assert context_of_job(waiter.stack()) is context
    assert next(possible_contexts(waiter.stack())) is context


@pytest.mark.parametrize("start", [in_pool, in_thread])
def test_a_context_that_user_code_passes_is_found_but_is_no_job_of_to_thread(waiter, start):
    def job(queue):
        given = queue.pop()
        given.run(waiter)

    start(job, [context := copy_context()])
    assert context_of_job(waiter.stack()) is None
    assert [one is context for one in possible_contexts(waiter.stack())] == [True]
