"""Whose turn it is to be replaced."""

from balancer.launcher.workers.replacement_queue import ReplacementQueue


def shown(queue: ReplacementQueue) -> str:
    """Pool a: the slot that is being replaced, and those that wait."""
    return f"a: {', '.join(queue.in_progress('a')) or '-'} < {', '.join(queue._waiting['a'])}"


def asked(*slots: str) -> ReplacementQueue:
    queue = ReplacementQueue()
    for slot in slots:
        queue.add(slot.partition("-")[0], slot)
    return queue


def test_one_slot_of_each_pool_restarts_at_a_time() -> None:
    queue = asked("a-1", "a-2", "b-1", "b-2")
    assert list(queue.begin()) == ["a-1", "b-1"]
    assert list(queue.begin()) == []
    queue.end("b-1")
    assert list(queue.begin()) == ["b-2"]
    queue.end("a-1")
    queue.end("b-2")
    assert list(queue.begin()) == ["a-2"]
    queue.end("a-2")
    assert list(queue.begin()) == []


def test_a_reload_may_begin_with_all_slots_at_once() -> None:
    queue = asked("a-1", "a-2", "b-1")
    assert list(queue.begin()) == ["a-1", "b-1"]
    queue.add("a", "a-3")
    assert list(queue.begin(all_at_once={"a"})) == ["a-2", "a-3"]


def test_a_slot_that_is_added_twice_is_queued_once() -> None:
    queue = asked("a-1", "a-2", "a-3", "a-2")
    assert shown(queue) == "a: - < a-1, a-2, a-3"


def test_a_slot_that_is_restarting_can_be_queued_again() -> None:
    queue = asked("a-1", "a-2")
    assert list(queue.begin()) == ["a-1"]
    queue.add("a", "a-1")
    assert shown(queue) == "a: a-1 < a-2, a-1"
    queue.end("a-1")
    assert list(queue.begin()) == ["a-2"]


def test_clearing_the_queue_keeps_the_restart_that_is_in_progress() -> None:
    queue = asked("a-1", "a-2")
    list(queue.begin())
    queue.clear()
    queue.add("a", "a-3")
    assert list(queue.begin()) == []
    queue.end("a-1")
    assert list(queue.begin()) == ["a-3"]


def test_ending_the_restart_of_a_slot_that_is_not_restarting_changes_nothing() -> None:
    queue = asked("a-1")
    list(queue.begin())
    queue.end("a-2")
    assert shown(queue) == "a: a-1 < "
