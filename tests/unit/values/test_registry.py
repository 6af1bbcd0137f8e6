"""A registered class can be sent, and ``register_type`` refuses what cannot work."""

import pytest

from balancer import register_type
from balancer.values import registry
from balancer.values.payloads import plain_form
from tests.unit.values.sending import Unregistered, sent


def test_a_registration_that_cannot_work_is_refused():
    with pytest.raises(TypeError, match="pass both an encode and a decode function"):
        register_type(range)
    register_type(slice, lambda part: part.stop, slice, name="taken")
    try:
        with pytest.raises(ValueError, match="pass another name"):
            register_type(Unregistered, name="taken")
    finally:
        del registry.by_class[slice], registry.by_name["taken"]


def test_an_object_of_a_registered_class_is_sent_by_its_two_functions():
    assert register_type(slice, lambda part: part.stop, slice, name="until") is slice
    try:
        assert sent([slice(3)]) == [slice(3)]
        assert plain_form([slice(3)]) == [3]
    finally:
        del registry.by_class[slice], registry.by_name["until"]
