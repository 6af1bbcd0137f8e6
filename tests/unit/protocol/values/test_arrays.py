"""NumPy arrays keep their type and shape."""

import subprocess
import sys

import numpy
import pytest

from balancer.protocol.values.payloads import pack_value
from balancer.protocol.values.unsendable import Unsendable
from tests.support.processes import PROJECT
from tests.support.values.plain_forms import plain_form
from tests.support.values.samples import DAY, Box
from tests.support.values.sending import sent


@pytest.mark.slow
@pytest.mark.parametrize("dtype", [*"?bBhHiIqQefdFDUS", ">i4", ">c8", "M8[ns]", ">M8[D]", "m8[5s]"])
def test_an_array_keeps_its_dtype_and_shape(dtype):
    for shape in [(), (0,), (2, 0, 3), (15,), (3, 16, 2), (1, 65536)]:
        array = numpy.asarray(numpy.random.default_rng(1).integers(-9, 99, shape)).astype(dtype).T
        back = sent(array)
        numpy.testing.assert_array_equal(back, array, strict=True)
        assert back.flags.writeable
        if array.dtype.kind not in "cMm":
            assert plain_form(array) == array.tolist()


@pytest.mark.parametrize("shape", [(), (0, 2), (2,), (2, 3)])
@pytest.mark.parametrize("item", ["label", None, DAY, [1, 2], Box((1,))])
def test_an_array_of_objects_keeps_its_items_and_shape(item, shape):
    array = numpy.empty(shape, object)
    array.fill(item)
    assert repr(sent(array)) == repr(array)
    assert plain_form(array) == plain_form(array.tolist())


@pytest.mark.parametrize("dtype", ["u1", "f2", "c8", "M8[s]", "U2", "S2"])
@pytest.mark.parametrize("count", [300, 70_000])
def test_an_array_takes_no_more_room_than_its_memory(dtype, count):
    array = (numpy.arange(count) % 90 + 10).astype(dtype)
    assert len(pack_value(array)) < array.nbytes + 70


def test_the_padding_of_one_long_text_is_not_sent():
    array = numpy.array(["a"] * 1000 + ["b" * 1000])
    assert len(pack_value(array)) < 4000
    numpy.testing.assert_array_equal(sent(array), array, strict=True)


def test_the_error_names_the_place_in_an_array_of_objects():
    with pytest.raises(Unsendable, match=r"^at rows\[0\]\[1\]: an object of type module"):
        pack_value({"rows": numpy.array([["a", sys]], object)})


@pytest.mark.slow
def test_numpy_is_needed_only_for_arrays():
    program = f"""
import sys, balancer.worker.request_loop, balancer.client
from balancer.protocol.values.payloads import *
assert unpack_value(pack_value({{1}})) == {{1}} and "numpy" not in sys.modules
sys.modules["numpy"] = None
assert unpack_value({pack_value(numpy.arange(2))!r}) == [0, 1]
"""
    subprocess.run([sys.executable, "-c", program], cwd=PROJECT, check=True)
