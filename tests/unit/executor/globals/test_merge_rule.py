"""Whether a call gets the worker's value of a global or the caller's."""

import pytest

from balancer.executor.globals.merge_rule import Variable
from balancer.executor.globals.snapshots import take
from balancer.executor.globals.versions import Version


def variable_of(value, *, is_imported=False):
    base = take(value, is_quick=False, by_item=True)
    return Variable({"name": value}, "name", base, is_imported=is_imported, by_item=True)


@pytest.mark.parametrize(
    ("is_stored", "changes", "stays"),
    [(False, 0, False), (False, 1, False), (True, 0, True), (True, 1, False)],
)
def test_a_stored_value_stays_until_the_program_changes_the_global(is_stored, changes, stays):
    variable = variable_of("first")
    if is_stored:
        variable.put("stored")
    assert variable.look() == is_stored
    assert variable.stays("changed" if changes else "first", Version(changes)) == stays
    assert not variable.is_in_doubt


def test_changes_of_different_items_are_merged():
    variable = variable_of({"worker": 0, "caller": 0})
    variable.value["worker"] = 1
    theirs, version = {"worker": 0, "caller": 2}, Version(1, items={"caller": Version(1)})
    assert variable.look()
    assert variable.stays(theirs, version)
    variable.merge(theirs, version)
    assert variable.value == {"worker": 1, "caller": 2}


def test_an_imported_value_returns_after_the_call():
    variable = variable_of("imported", is_imported=True)
    variable.take("theirs")
    assert variable.value == "theirs"
    variable.restore()
    assert variable.value == "imported"
