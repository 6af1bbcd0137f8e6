"""A worker that two clusters use says so. A balancer that restarts is no second cluster."""

import pytest

from balancer.launcher.remote.shared_worker import Peer, warning_about


@pytest.mark.parametrize(("heard_at", "is_shared"), [(49.0, False), (50.5, False), (53.0, True)])
def test_the_open_connection_of_a_balancer_that_has_vanished_does_not_count(heard_at, is_shared):
    earlier, later = Peer("a", 0.0, heard_at), Peer("a", 50.0, 90.0)
    assert bool(warning_about([earlier, later])) == is_shared
