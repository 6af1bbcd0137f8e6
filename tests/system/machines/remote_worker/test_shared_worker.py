"""A real worker that two clusters use says so."""

from tests.support.machines.remote_worker import cluster_for, linked


def test_a_worker_names_two_clusters_that_use_it(tmp_path):
    (tmp_path / "second").mkdir()
    with linked(tmp_path) as (worker, _), cluster_for(tmp_path / "second", worker.address):
        worker.wait_for_log("two clusters use this worker")
        assert "give each cluster its own workers" in worker.log()
