"""Frames are the same with the private parts of pandas and with their public fallbacks."""

from random import Random

import pandas
import pytest
from pandas.testing import assert_frame_equal

from balancer.values.payloads import pack_value, unpack_value
from balancer.values.table_parts import frame_arrays
from balancer.values.unsendable import Unsendable
from tests.system.values.drawn_tables import draw_frame

pytestmark = [pytest.mark.oldest_dependencies, pytest.mark.newest_python]


def test_this_pandas_has_the_quick_ways():
    assert frame_arrays._from_blocks is not None
    assert hasattr(pandas.DataFrame, "_iter_column_arrays")


def test_the_fallbacks_give_the_same_bytes_and_frames(monkeypatch):
    dice, compared = Random(5), 0
    for frame in (draw_frame(dice) for _ in range(100)):
        try:
            packed = pack_value(frame)
        except Unsendable:
            continue
        with monkeypatch.context() as patch:
            patch.setattr(frame_arrays, "hasattr", lambda *_: False, raising=False)
            patch.setattr(frame_arrays, "_from_blocks", None)
            assert pack_value(frame) == packed
            by_fallback = unpack_value(packed)
        assert_frame_equal(unpack_value(packed), by_fallback, check_exact=True)
        compared += 1
    assert compared > 50
