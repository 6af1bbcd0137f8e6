"""Only a second signal right after the first counts as doubled."""

import pytest

from balancer.system.process.doubled_signal import DoubledSignal


@pytest.mark.parametrize(("gap_s", "is_doubled"), [(0.0, True), (0.5, True), (0.6, False)])
def test_only_a_quick_second_signal_is_doubled(gap_s, is_doubled):
    doubled = DoubledSignal()
    assert [doubled.record(now) for now in (0.0, gap_s, gap_s)] == [False, is_doubled, False]
