"""A remote worker whose handler keeps failing, while another one succeeds, is restarted."""

from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

JOBS = """
import os

is_broken = False

def work(request):
    global is_broken
    if request == "break":
        is_broken = True
    elif is_broken:
        raise ConnectionError("the database is gone")
    return os.getpid()
"""


def test_only_the_failing_worker_gets_a_new_process(tmp_path):
    def answers():
        calls = [cluster.client.submit(0) for _ in range(4)]
        return {call.result() for call in calls if not call.exception()}

    (tmp_path / "jobs.py").write_text(JOBS)
    for name in "ab":
        (tmp_path / name).mkdir()
    with (
        Worker(tmp_path / "a", "jobs:work", cwd=tmp_path) as one,
        Worker(tmp_path / "b", "jobs:work", cwd=tmp_path) as other,
        cluster_for(tmp_path, [one.address, other.address], "--ejection", "100ms") as cluster,
    ):
        wait_for_links(cluster, 2)
        broken, healthy = cluster.client.call("break"), set()
        wait_until(lambda: healthy.update(answers()) or len(healthy) == 2, what="a third process")
        assert not is_alive(broken)
        assert all(map(is_alive, healthy))
