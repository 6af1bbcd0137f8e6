"""How long silent workers are spared after another has returned."""

import pytest

from balancer.router.links.outages import Outages


def after_outage(lasted_s):
    """Return the record of a worker that has returned at the time 100."""
    outages = Outages()
    outages.record("a", 1.0, 100 - lasted_s + 1)
    outages.record("a", 0.0, 100)
    outages.record("a", 0.0, 100.25)
    return outages


def test_a_worker_that_was_never_silent_spares_no_other():
    outages = Outages()
    outages.record("a", 0.5, 100)
    assert outages.spared_deadline("a", 30, 100) is None


@pytest.mark.parametrize(
    ("lasted_s", "other_s", "spared_s"), [(8, 8, 9), (2, 12, 3), (3600, 4, 5), (8, -1, 0)]
)
def test_the_other_gets_as_long_again_as_both_were_silent(lasted_s, other_s, spared_s):
    outages = after_outage(lasted_s)
    spared = [outages.spared_deadline("a", other_s + s, 100 + s) is not None for s in range(20)]
    assert spared == [s < spared_s for s in range(20)]


def test_a_request_waits_for_at_most_half_of_its_time():
    assert after_outage(8).spared_deadline("a", 11, 103) == 106
