"""A damaged table raises only WireError, in a worker and in the balancer."""

from contextlib import suppress
from functools import cache

import pandas

from tests.faults.fuzz.guided import fuzz_damaged_values
from tests.faults.fuzz.guided.fuzz_tables import table_of
from tests.faults.fuzz.guided.inputs import msgpack_mutator, random_seeds

check = fuzz_damaged_values.check


@cache
def seeds():
    values = [pandas.Timestamp(1, tz="Asia/Tokyo"), pandas.Interval(1, 2), pandas.RangeIndex(3)]
    for one in random_seeds():
        with suppress(TypeError, ValueError):  # pandas has no such table
            values.append(table_of(one))
    return [one for one in fuzz_damaged_values.msgpack_of(values) if len(one) < 1200]


mutate = msgpack_mutator(seeds())
