"""A large request is packed to the same bytes as any other."""

import random
from io import BytesIO

import pytest

from balancer.web.gateway.large_bodies.packing import with_head


@pytest.mark.parametrize("size", [0, 3, 100_001])
def test_a_body_gets_its_head_without_changing_bytes_that_have_another_owner(size):
    body = random.Random(0).randbytes(size)
    expected = b"the head" + body
    assert with_head(b"the head", BytesIO(body)) == expected == with_head(b"the head", body)
