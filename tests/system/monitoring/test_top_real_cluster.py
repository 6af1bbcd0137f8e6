"""top before a real cluster: what the fake one promises is what is really said."""

import os
import signal
import sys

from tests.support.cluster import LaunchedCluster
from tests.support.top.terminals import top


def test_top_kills_a_worker_and_outlives_the_balancer_and_the_cluster() -> None:
    with (
        LaunchedCluster("workers.demo:slow", "-w", "1") as cluster,
        top(cluster.name, size=(100, 40)) as terminal,
    ):
        terminal.wait_for("running", cluster.address, "workers 1 of 1 in rotation", "▸ slow-1")
        if sys.platform == "linux":
            terminal.wait_for("MiB own, ", "MiB shared")
        pid = cluster.worker("slow-1")["pid"]
        terminal.press("xy")
        terminal.wait_for(f"slow-1 (pid {pid}) is killed", "(by top)")
        terminal.wait_for("workers 1 of 1 in rotation", "restarts 1")
        os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
        terminal.wait_for(", 1 restart", "workers 1 of 1 in rotation", "queue 0 of 1,024")
        cluster.launcher.terminate()
        terminal.wait_for("not running", "It ended")
        terminal.press("q")
        assert terminal.wait_for_end() == 0
