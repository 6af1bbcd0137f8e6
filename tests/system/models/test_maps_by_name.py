"""A map fills the validated parameters of a task by name, unless the first may take a map."""

from typing import Annotated, Any

import pytest
from pydantic import BaseModel, BeforeValidator, Field

from balancer import BadRequest, task
from balancer.worker.contract.contract import Contract

READ_TEXT = Annotated[str, BeforeValidator(str)]


class Box(BaseModel):
    first: int
    width: int


def handler(kind, **options):
    @task(validate=True, **options)
    def function(first: kind, width: int = 3):
        return first, width

    return Contract(function, is_batch=False, has_chunks=False).taking_requests()


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (bytes, b"a"),
        (bytes | None, None),
        (str | int, 1),
        (list[Box], []),
        (Annotated[bytes, Field(max_length=9)], b"a"),
    ],
)
def test_a_map_fills_the_parameters_and_any_other_request_is_the_first(kind, value):
    assert handler(kind)({"first": value, "width": "5"}) == (value, 5)
    assert handler(kind)(value) == (value, 3)


@pytest.mark.parametrize("kind", [Box, Box | bytes, dict])
def test_a_first_parameter_that_asks_for_a_map_gets_it_whole(kind):
    assert handler(kind)({"first": 1, "width": 5})[1] == 3


@pytest.mark.parametrize("kind", [Any, READ_TEXT, READ_TEXT | None])
def test_a_first_parameter_that_may_take_a_map_gets_only_one_that_is_not_the_arguments(kind):
    assert handler(kind)({"first": 1, "height": 5})[1] == 3
    with pytest.raises(BadRequest, match="or the arguments by name"):
        handler(kind)({"first": 1, "width": 5})


def test_unpack_false_keeps_the_other_parameters_from_callers():
    with pytest.raises(BadRequest, match="first: Input should be a valid bytes"):
        handler(bytes, unpack=False)({"first": b"a", "width": 5})
