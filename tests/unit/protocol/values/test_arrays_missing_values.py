"""The missing values of an array stay missing, for every kind of reader."""

import math
from typing import Any

import numpy
import pytest

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.unsendable import Unsendable
from balancer.protocol.wire.encoding import WireError
from tests.support.values.plain_forms import plain_form
from tests.support.values.sending import tagged, written_by_hand


def texts(items: Any, **options: Any) -> Any:
    return numpy.array(items, numpy.dtypes.StringDType(**options))


@pytest.mark.parametrize("coerce", [True, False])
@pytest.mark.parametrize("missing", [None, math.nan, numpy.float64("nan"), "n/a", ""])
def test_texts_keep_their_dtype_and_missing_values(missing: Any, coerce: bool) -> None:
    for items in [["None", missing], [missing, "nan"]], [missing], missing, ["whole"], []:
        sent = texts(items, na_object=missing, coerce=coerce)
        got = unpack_value(pack_value({"column": sent}))["column"]
        assert (got.dtype, got.shape) == (sent.dtype, sent.shape)
        assert list(map(str, got.flat)) == list(map(str, sent.flat))
        assert [isinstance(one, str) for one in got.flat] == [
            isinstance(one, str) for one in sent.flat
        ]


def test_another_missing_value_is_refused_with_the_fix() -> None:
    sent = texts(["a", Ellipsis], na_object=Ellipsis)
    with pytest.raises(Unsendable, match=r"send astype\(StringDType\(na_object=None\)\)"):
        pack_value(sent)
    fixed = sent.astype(numpy.dtypes.StringDType(na_object=None))
    assert unpack_value(pack_value(fixed)).tolist() == ["a", None]


@pytest.mark.parametrize("options", [7, {"size": 1}])
def test_invalid_options_of_a_peer_are_refused(options: Any) -> None:
    with pytest.raises(WireError):
        unpack_value(written_by_hand(tagged("numpy.array", "T", [1], ["a"], options)))


@pytest.mark.parametrize(
    ("dtype", "item"),
    [
        ("m8[ns]", 5),
        (">m8[D]", -2),
        # NumPy deprecates a duration without a unit, but programs can still make one.
        pytest.param("m8", 0, marks=pytest.mark.filterwarnings("ignore:The 'generic' unit")),
        ("M8[D]", "2024-05-17"),
        (">M8[Y]", "2024"),
    ],
)
def test_numpy_nat_is_nil_in_the_plain_form(dtype: str, item: Any) -> None:
    sent = numpy.array([[item, None]], dtype)
    assert plain_form(sent) == [[item, None]]
    assert plain_form(sent[0, 1]) is None
    got = unpack_value(pack_value(sent))
    assert (got.dtype, got[0, 0], numpy.isnat(got[0, 1])) == (sent.dtype, sent[0, 0], True)
    assert numpy.isnat(unpack_value(pack_value(sent[0, 1])))


@pytest.mark.parametrize("value", [numpy.ma.masked, numpy.ma.array(["a", 1], object, mask=[0, 1])])
def test_masked_values_are_refused(value: Any) -> None:
    with pytest.raises(Unsendable, match="masked"):
        pack_value([value])
