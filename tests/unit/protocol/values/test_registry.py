"""A registered class can be sent, and ``register_type`` refuses what cannot work."""

import math
from dataclasses import dataclass

import pytest

from balancer import register_type
from balancer.protocol.values import registry
from balancer.protocol.wire.encoding import WireError
from tests.support.values.plain_forms import plain_form
from tests.support.values.sending import Unregistered, sent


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
        registry.kinds.clear()


@register_type
@dataclass
class Turn:
    angle: float

    def __post_init__(self):
        self.angle = math.radians(self.angle)


@register_type
class TurnWithSine(Turn):
    def __post_init__(self):
        super().__post_init__()
        self.sine = math.sin(self.angle)


def test_a_dataclass_does_not_convert_its_fields_again():
    assert sent(Turn(180)).angle == math.pi


def test_a_dataclass_that_derives_from_a_field_that_it_converts_is_refused():
    assert sent(TurnWithSine(0)).sine == 0
    with pytest.raises(WireError, match="converts its field angle again, so sine would be wrong"):
        sent(TurnWithSine(90))


def test_registering_tuple_does_nothing():
    assert register_type(tuple) is tuple
    assert tuple not in registry.by_class
