"""A deploy goes on with the idle workers while an old process finishes a long job."""

from balancer import Client
from balancer.protocol.control.status_text import render
from balancer.web.dashboard.public_fields import public_status
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.processes import python_path
from tests.support.top.screen import model_of, shown
from tests.support.waiting import wait_until

HANDLER = """
import os, time
def handle(folder):
    open(held := f"{folder}/held-{os.getpid()}", "w").close()
    while os.path.exists(held): time.sleep(0.05)
    return os.getpid()
"""
OPTIONS = ("-w", "3", "--try-timeout", "200s", "--deadline", "300s")


def test_idle_workers_are_replaced_and_the_old_process_is_shown(tmp_path):
    def pids():
        return [worker["pid"] for worker in cluster.look()["workers"]]

    def finish_job(pid):
        (tmp_path / f"held-{pid}").unlink()

    (tmp_path / "jobs.py").write_text(HANDLER)
    with (
        LaunchedCluster(
            "jobs:handle", *OPTIONS, env={"PYTHONPATH": python_path(tmp_path)}
        ) as cluster,
        Client(cluster.address, timeout=200) as client,
    ):
        cluster.wait_for_workers(3)
        first, second, third = pids()
        jobs = [client.submit(str(tmp_path)) for _ in range(3)]
        wait_until(lambda: len(list(tmp_path.glob("held-*"))) == 3)
        finish_job(third)
        command_here("restart", "--name", cluster.name)
        wait_until(lambda: third not in pids(), what="the idle worker's replacement")
        assert second in pids(), "a busy worker waits for its turn"

        status = cluster.look()
        assert public_status(status)["workers"][0]["old_pids"] == [first]
        assert f"old process {first} is still busy" in render(status)
        assert f"old process {first} is still busy" in shown(model_of(*status["workers"]))

        finish_job(second)
        wait_until(lambda: second not in pids(), what="a replacement once it is idle")

        between = set(pids())
        command_here("restart", "--name", cluster.name)
        wait_until(lambda: between.isdisjoint(pids()), what="a second deploy during the same job")

        finish_job(first)
        assert {job.result() for job in jobs} == {first, second, third}
        wait_until(lambda: not cluster.worker("handle-1")["old_pids"])
