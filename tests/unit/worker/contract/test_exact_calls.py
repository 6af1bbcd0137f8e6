"""The check of a call's arguments allows what a direct call allows."""

from functools import wraps

import pytest

from balancer import BadRequest
from balancer.protocol.values.call_payloads import ExactCall
from balancer.worker.contract.contract import Contract


def with_unit(function):
    @wraps(function)
    def wrapper(*arguments, unit="m", **keywords):
        return f"{function(*arguments, **keywords)} {unit}"

    return wrapper


@with_unit
def double(length):
    return 2 * length


class Ruler:
    @with_unit
    def double(self, length):
        return 2 * length


@pytest.mark.slow
@pytest.mark.parametrize("function", [double, Ruler().double])
def test_a_decorator_may_add_a_keyword(function):
    call = Contract(function, is_batch=False, has_chunks=False).taking_requests()
    assert call(ExactCall([2, {"unit": "km"}])) == function(2, unit="km") == "4 km"
    with pytest.raises(BadRequest, match="'colour'"):
        call(ExactCall([2, {"colour": "red"}]))
