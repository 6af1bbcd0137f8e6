"""The order in which Dask gets calls with different annotations."""

import pickle

from balancer.executor.executor_pool import SubmittedCall
from balancer.executor.on_dask.annotations import Annotations
from balancer.executor.on_dask.task_table import WAITING_MAX, Task, TaskTable
from balancer.executor.on_dask.waiting_calls import WaitingCalls


def add(waiting, name, **annotations):
    waiting.add(SubmittedCall(1.0, None, name), Annotations(pickle.dumps(annotations)))


def refill(waiting, table):
    """Return the names of the calls that Dask gets now."""
    names = []
    for annotations, calls in waiting.refills():
        for call in calls:
            table.add(Task(call, call.job, 1, annotations=annotations))
            names.append(call.job)
    return names


def test_calls_that_wait_for_a_resource_hold_up_no_others():
    waiting = WaitingCalls(table := TaskTable(10**6, 3))
    for number in range(WAITING_MAX + 1):
        add(waiting, number, resources={"GPU": 1})
    assert refill(waiting, table) == [*range(WAITING_MAX)]
    add(waiting, "plain")
    assert refill(waiting, table) == ["plain"]
    for task in list(table.by_key.values()):
        table.remove(task)
    assert refill(waiting, table) == [WAITING_MAX]
    assert not waiting


def test_the_highest_priority_comes_first_and_then_the_oldest_call():
    waiting, order = WaitingCalls(table := TaskTable(1, 3)), []
    add(waiting, "last", priority=-1)
    add(waiting, "second")
    add(waiting, "third", retries=1)
    add(waiting, "fourth")
    add(waiting, "first", priority=0.5)
    while waiting:
        order += refill(waiting, table)
        table.remove(table.by_key[order[-1]])
    assert order == ["first", "second", "third", "fourth", "last"]
