"""A value that cannot be sent is refused."""

import numpy
import pytest

from balancer.values.payloads import pack_value
from balancer.values.unsendable import Unsendable
from tests.unit.values.sending import Unregistered


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (numpy.ma.array([None], mask=[True]), "send tolist"),
        (numpy.zeros(1, "i4,f4"), "convert it with tolist"),
        (numpy.ma.array([1], mask=[True]), "send tolist"),
        ({Unregistered(1): 2}, "the key .* convert it with dataclasses.astuple"),
    ],
)
def test_a_value_without_a_plain_form_is_refused(value, text):
    with pytest.raises(Unsendable, match=rf"^at \[0\].part: .*{text}"):
        pack_value([Unregistered(value)])
