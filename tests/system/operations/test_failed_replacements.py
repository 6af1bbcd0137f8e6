"""What the status and the log say about a replacement that hangs or fails."""

import os
import signal

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.waiting import wait_until

MODEL = """
import signal

class Model:
    def setup(self):
        {}

    def __call__(self, request):
        return request
"""


def test_the_status_names_a_hung_replacement_and_only_a_conflict_gets_the_hint(tmp_path):
    def restart_with(setup, *options):
        (tmp_path / "model.py").write_text(MODEL.format(setup))
        return command_here("restart", "Model", *options, "--name", cluster.name)

    (tmp_path / "model.py").write_text(MODEL.format("pass"))
    with LaunchedCluster("model:Model", "-w", "1", *LONG_TIMEOUTS, cwd=tmp_path) as cluster:
        cluster.wait_for_workers(1)
        old = cluster.worker("Model-1")["pid"]
        assert restart_with("open('weights.bin')", "--wait").returncode == 1
        assert "--stop-first" not in cluster.log()

        restart_with("signal.pause()")
        new = wait_until(lambda: cluster.worker("Model-1")["new_pid"])
        assert cluster.worker("Model-1")["pid"] == old != new
        status = command_here("status", "--name", cluster.name).stdout
        assert f"new process {new} is starting" in status
        os.kill(new, signal.SIGKILL)
        cluster.wait_for_log("--stop-first")
        assert (cluster.worker("Model-1")["pid"], cluster.worker("Model-1")["new_pid"]) == (
            old,
            None,
        )
