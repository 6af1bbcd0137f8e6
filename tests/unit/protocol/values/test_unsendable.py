"""A value that cannot be sent is refused."""

import numpy
import pytest

from balancer.protocol.values.payloads import pack_value
from balancer.protocol.values.unsendable import Unsendable
from tests.support.values.sending import Unregistered


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (numpy.ma.array([None], mask=[True]), "send tolist"),
        (numpy.zeros(1, "i4,f4"), "convert it with tolist"),
        (numpy.ma.array([1], mask=[True]), "send tolist"),
        (numpy.longdouble(1), r"convert it with astype\(float\)"),
        (numpy.zeros([1] * 32), r"convert it with ravel\(\)"),
        (numpy.zeros(1).view(type("Length", (numpy.ndarray,), {})), "more than its numbers"),
        (2**64, "an int of more than 64 bits"),
        ("\ud800", "a str with a surrogate"),
        (numpy.array(["\ud800"]), "a str with a surrogate"),
        ({object(): 2}, "the key .* an object of type object"),
    ],
)
def test_a_value_without_a_plain_form_is_refused(value, text):
    with pytest.raises(Unsendable, match=rf"^at \[0\].part: .*{text}"):
        pack_value([Unregistered(value)])
