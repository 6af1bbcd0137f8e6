"""A snapshot shows whether a global has changed, and in which items."""

from collections import deque
from types import SimpleNamespace

from balancer.executor.globals.snapshots import ITEMS_MAX, data_of, items_of, take, take_all


def test_a_snapshot_shows_a_change_in_place_and_the_item_that_has_it():
    value = {"kept": [1], "changed": [2]}
    snapshot = take(value, is_quick=True, by_item=True)
    assert not snapshot.differs_from(value)
    value["changed"].append(3)
    assert snapshot.differs_from(value)
    assert [key for key in value if snapshot.items[key].differs_from(value[key])] == ["changed"]


def test_too_many_items_are_not_tracked_one_by_one():
    assert take(dict.fromkeys(range(ITEMS_MAX + 1)), is_quick=True, by_item=True).items is None


def test_attributes_count_as_items_only_if_they_are_the_whole_state():
    assert items_of(SimpleNamespace(size=1)) == {"size": 1}
    assert items_of(type("Queue", (deque,), {})()) is None


def test_the_data_of_a_class_leaves_out_its_methods_and_properties():
    class Settings:
        size = 1
        name = property(str)

        def method(self): ...

    assert data_of(Settings) == {"size": 1}


def test_the_loader_of_a_module_is_not_read():
    """Under pytest, reading it for each module would delay an Executor's first call by seconds."""
    left_out = globals().keys() - take_all(globals(), by_item=False).keys()
    assert left_out == {"__builtins__", "__loader__", "__spec__"}
