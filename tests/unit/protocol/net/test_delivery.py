"""A peer is kept while the bytes that it has to take become fewer."""

import pytest

from balancer.protocol.net.delivery import STALLED_AFTER_S, Delivery


@pytest.mark.parametrize(
    ("left_kb", "is_stalled"),
    [([90, 80], False), ([0, 90], False), ([0, 0], False), ([90, 90], True), ([80, 90], True)],
)
def test_only_fewer_bytes_or_a_new_answer_count_as_progress(left_kb, is_stalled):
    delivery = Delivery(0.0)
    for now, left in zip((0.0, STALLED_AFTER_S), left_kb, strict=True):
        delivery.look(now, left * 1000)
    assert delivery.is_stalled == is_stalled
