"""How many calls Dask gets, and how often one may run."""

from balancer.executor.executor_pool import SubmittedCall
from balancer.executor.on_dask.annotations import NO_ANNOTATIONS
from balancer.executor.on_dask.task_table import (
    KEYS_MAX,
    WAITING_BYTES_MAX,
    WAITING_MAX,
    Task,
    TaskTable,
)


def fill(table, size_bytes):
    tasks = []
    while table.has_room(NO_ANNOTATIONS):
        tasks.append(Task(SubmittedCall(1.0, None, None), str(len(tasks)), size_bytes))
        table.add(tasks[-1])
    return tasks


def test_the_waiting_calls_are_bounded_by_number_and_by_size():
    assert len(fill(TaskTable(10**6, 3), 1)) == WAITING_MAX
    assert len(fill(TaskTable(10**6, 3), WAITING_BYTES_MAX // 4)) == 4
    assert len(fill(TaskTable(10**6, 3), 10 * WAITING_BYTES_MAX)) == 1
    assert len(fill(TaskTable(5, 3), 1)) == 5


def test_a_call_makes_room_once_whether_it_begins_begins_again_or_ends():
    first, *others = fill(table := TaskTable(10**6, 3), WAITING_BYTES_MAX // 4)
    for machine in "ab":
        table.on_ticket(first, machine)
    table.remove(first)
    assert (table.has_room(NO_ANNOTATIONS), table.needs_refill(NO_ANNOTATIONS)) == (True, False)
    table.remove(others[0])
    assert not table.needs_refill(NO_ANNOTATIONS)
    table.remove(others[1])
    assert table.needs_refill(NO_ANNOTATIONS)


def test_a_call_runs_once_more_than_the_repeats_allow():
    [task] = fill(table := TaskTable(1, 2), 1)
    while table.may_run(task):
        table.on_ticket(task, "a")
    assert len(task.machines) == 3


def test_a_call_that_never_begins_is_not_submitted_for_ever():
    table, call = TaskTable(1, 0), SubmittedCall(1.0, None, None)
    assert table.may_run(Task(call, "key", 1, KEYS_MAX))
    assert not table.may_run(Task(call, "key", 1, KEYS_MAX + 1))
