"""``restart --wait`` tells a deployment script whether the new code runs."""

import pytest

from balancer import Client
from tests.cluster.running import Cluster, command_here, is_alive

SLOW_IMPORT = "import time; time.sleep(0.5)\n"


@pytest.fixture
def cluster(tmp_path):
    (tmp_path / "release.py").write_text("def handle(request): return 'old'")
    with Cluster("release:handle", "-w", "2", env={"PYTHONPATH": str(tmp_path)}) as cluster:
        cluster.wait_for_workers(2, 60)
        yield cluster


def restart(cluster, *words):
    return command_here("restart", *words, "--name", cluster.name)


def test_the_exit_code_says_whether_the_new_code_runs(cluster, tmp_path):
    old_pids = [worker["pid"] for worker in cluster.look()["workers"]]
    with Client(cluster.address) as client:
        (tmp_path / "release.py").write_text("raise ValueError('broken')")
        failed = restart(cluster, "--wait")
        assert (failed.returncode, failed.stdout, client.call(1)) == (1, "", "old")
        assert "(ValueError: broken); running workers keep serving: correct" in failed.stderr

        (tmp_path / "release.py").write_text(f"{SLOW_IMPORT}def handle(request): return 'newer'")
        done = restart(cluster, "--wait")
        assert not any(map(is_alive, old_pids))
        assert (done.returncode, client.call(1)) == (0, "newer")
    assert "no worker 'other'" in restart(cluster, "other", "--wait").stderr
