"""The version of a global counts the changes that the program has made."""

from balancer.executor.globals.snapshots import take
from balancer.executor.globals.versions import FIRST


def snapshot(value):
    return take(value, is_quick=False, by_item=True)


def test_an_unchanged_global_keeps_its_version():
    value = [1]
    assert FIRST.after(snapshot(value), snapshot(value)) == FIRST


def test_a_change_in_place_counts_for_the_global_and_for_its_item():
    old = snapshot(value := {"kept": 1, "changed": 2})
    value["changed"] = 3
    version = FIRST.after(old, snapshot(value))
    assert (version.changes, version.doubts, version.assigned_at) == (1, 0, 0)
    assert (version.of_item("kept").changes, version.of_item("changed").changes) == (0, 1)


def test_the_assignment_of_an_equal_object_is_a_change_with_a_doubt():
    old, equal = [1], [1]
    version = FIRST.after(snapshot(old), snapshot(equal))
    assert (version.changes, version.doubts, version.assigned_at) == (1, 1, 1)
