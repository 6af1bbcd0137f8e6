"""The arguments of a handler are made from its request: whole, unpacked or validated."""

import pytest

from balancer import BadRequest, task
from balancer.worker.loading.call_arguments import taking_requests
from balancer.worker.loading.handler_import import parameters_of


def called_with(function, request):
    return taking_requests(function, parameters_of(function))(request)


def test_a_function_with_one_parameter_gets_the_whole_request():
    assert called_with(lambda request: request, {"a": 1}) == {"a": 1}


@pytest.mark.parametrize("items", [[5, 3], {"b": 3, "a": 5}])
def test_a_list_fills_several_parameters_by_position_and_a_map_by_name(items):
    assert called_with(lambda a, b: a - b, items) == 2


@pytest.mark.needs("pydantic")
def test_a_validated_function_gets_converted_arguments_from_a_map_or_a_lone_value():
    @task(validate=True)
    def repeat(text: str, times: int = 1):
        return text * times

    assert called_with(repeat, "ab") == "ab"
    assert called_with(repeat, {"text": "ab", "times": "2"}) == "abab"
    with pytest.raises(BadRequest, match="times"):
        called_with(repeat, {"text": "ab", "times": "many"})
