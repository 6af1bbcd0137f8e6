"""A worker puts its own object in the place of the copy that a global holds."""

from types import SimpleNamespace

from balancer.executor.globals.shared_objects import replace_parts


def test_items_and_attributes_are_replaced_but_nothing_deeper():
    copy, own = ["copy"], ["own"]
    holders = [[copy, [copy]], {"key": copy}, SimpleNamespace(name=copy)]
    for holder in holders:
        replace_parts(holder, {id(copy): own})
    assert holders == [[own, [copy]], {"key": own}, SimpleNamespace(name=own)]


def test_the_defaults_and_the_closure_of_a_function_are_replaced():
    held = ["copy"]

    def function(first=held, *, second=held):
        return first, second, held

    replace_parts(function, {id(held): ["own"]})
    assert function() == (["own"],) * 3
