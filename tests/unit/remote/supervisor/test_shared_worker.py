"""A worker that two clusters use says so. A balancer that restarts is no second cluster."""

import pytest

from balancer.remote.supervisor.shared_worker import Peer, warning_about
from tests.support.machines.remote_worker import cluster_for, linked


@pytest.mark.system
def test_a_worker_names_two_clusters_that_use_it(tmp_path):
    (tmp_path / "second").mkdir()
    with linked(tmp_path) as (worker, _), cluster_for(tmp_path / "second", worker.address):
        worker.wait_for_log("two clusters use this worker")
        assert "give each its own workers" in worker.log()


@pytest.mark.parametrize(("heard_at", "is_shared"), [(49.0, False), (50.5, False), (53.0, True)])
def test_the_open_connection_of_a_balancer_that_has_vanished_does_not_count(heard_at, is_shared):
    earlier, later = Peer("a", 0.0, heard_at), Peer("a", 50.0, 90.0)
    assert bool(warning_about([earlier, later])) == is_shared
