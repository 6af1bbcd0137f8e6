"""Objects that can convert themselves, such as pydantic models and tensors, are sent that way."""

import array
from datetime import date

import numpy
import pydantic
import pytest

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.unsendable import Unsendable
from tests.support.values.plain_forms import plain_form

DAY = date(2024, 5, 17)


class Model:
    def __init__(self, **fields):
        self.fields = fields

    def model_dump(self):
        return self.fields


class Series:
    def tolist(self): ...
    def to_dict(self): ...


class Broken:
    def tolist(self):
        raise RuntimeError("no data")


class EagerTensor:
    """Like a tensor of TensorFlow, it has no ``tolist()``, and its items are tensors again."""

    def __init__(self, values):
        self.values = numpy.array(values)

    def numpy(self):
        return self.values

    def __iter__(self):
        return map(EagerTensor, self.values)


class TensorWithGradient(EagerTensor):
    """Like a tensor of PyTorch that needs ``detach()`` or ``cpu()`` before ``numpy()``."""

    def numpy(self):
        raise RuntimeError("detach it first")

    def tolist(self):
        return self.values.tolist()


def test_the_advice_for_a_tensor_without_tolist_works():
    tensor = EagerTensor([[0.25, 0.75]])
    with pytest.raises(Unsendable, match=r"EagerTensor; send numpy\(\),"):
        pack_value(tensor)
    assert unpack_value(pack_value(tensor.numpy())).tolist() == [[0.25, 0.75]]


def test_a_tensor_with_tolist_is_sent_even_if_its_numpy_fails():
    assert unpack_value(pack_value(TensorWithGradient([[0.25, 0.75]]))) == [[0.25, 0.75]]


def test_a_tensor_in_a_request_is_refused():
    with pytest.raises(Unsendable, match="it would arrive as a list: send a NumPy array"):
        pack_value(TensorWithGradient([1]), True)


def test_models_and_tensors_may_be_nested():
    value = [Model(day=DAY, inner=Model(scores=array.array("d", [0.5])))]
    assert plain_form(value) == [{"day": "2024-05-17", "inner": {"scores": [0.5]}}]
    assert unpack_value(pack_value(value))[0]["day"] == DAY


def test_pydantic_converts_the_fields_that_only_it_knows():
    link = pydantic.create_model("Link", day=date, url=pydantic.AnyUrl)(day=DAY, url="x://y/z")
    picture = pydantic.create_model("Picture", data=bytes)(data=b"\xff")
    plain = {"day": "2024-05-17", "url": "x://y/z"}
    assert plain_form([link, picture, link]) == [plain, {"data": b"\xff"}, plain]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (Model(pages=range(3)), "^at pages: an object of type range"),
        (Series(), r"send to_dict\(\)"),
        (Broken(), "encoding a Broken raised RuntimeError: no data"),
        (Model, "an object of type type"),
    ],
)
def test_what_cannot_be_converted_is_named(value, text):
    with pytest.raises(Unsendable, match=text):
        pack_value(value)


def test_a_frozendict_arrives_as_a_dict():
    arrived = unpack_value(pack_value(frozendict(day=DAY)))
    assert (type(arrived), arrived) == (dict, {"day": DAY})
