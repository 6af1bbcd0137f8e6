"""A large request is packed to the same bytes as any other."""

import random
from io import BytesIO

import pytest

from balancer.protocol.values.payloads import pack_plain
from balancer.web.gateway.large_bodies.packing import pack_large

FILE = random.Random(0).randbytes(100_001)


def test_a_file_is_packed_without_changing_bytes_that_have_another_owner():
    expected = pack_plain(FILE)
    assert pack_large(BytesIO(FILE)) == expected == pack_plain(FILE)


@pytest.mark.parametrize("value", [FILE, {"file": FILE, "width": 3}, [FILE, {1}]], ids=type)
def test_other_values_are_packed_as_usual(value):
    assert pack_large(value) == pack_plain(value)
