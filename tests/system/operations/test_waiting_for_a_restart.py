"""A program can wait for a restart, and a person at a terminal sees how far it has come."""

import os
import pty
import select
import subprocess

import pytest

from balancer import Cluster, ClusterFailed
from tests.support.cluster import command_here, run_cluster_command
from tests.support.waiting import wait_until

CODE = "def version(_):\n    return {!r}\n"
WAITS_FOR_A_FILE = """
import os, time
while not os.path.exists({!r}):
    time.sleep(0.01)
"""


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    path = tmp_path / "deployed.py"
    path.write_text(CODE.format("old"))
    return path


@pytest.fixture
def cluster(source):
    with Cluster("deployed:version", workers=2) as cluster:
        yield cluster


def test_restart_returns_when_the_new_code_serves_and_raises_if_it_cannot(source, cluster):
    source.write_text("raise RuntimeError('no model')")
    with pytest.raises(ClusterFailed, match="no model"):
        cluster.restart(wait=True)
    assert set(cluster.map(range(8))) == {"old"}
    source.write_text(CODE.format("the new one"))
    cluster.restart(wait=True)
    assert set(cluster.map(range(8))) == {"the new one"}
    with pytest.raises(ValueError, match="nobody"):
        cluster.restart("nobody", wait=True)


def test_only_a_terminal_shows_the_progress(source, cluster, tmp_path):
    arguments = ("restart", "--wait", "--name", cluster.name)
    done = command_here(*arguments)
    assert (done.stdout, done.stderr) == ("the restart is complete\n", "")

    gate = tmp_path / "gate"
    source.write_text(WAITS_FOR_A_FILE.format(str(gate)) + CODE.format("new"))
    ours, theirs = pty.openpty()
    shown = bytearray()

    def shows(text):
        if select.select([ours], [], [], 0)[0]:
            shown.extend(os.read(ours, 1 << 16))
        return text in shown

    with subprocess.Popen(run_cluster_command(*arguments), stdout=theirs, stderr=theirs) as command:
        try:
            wait_until(lambda: shows(b"\rrestarting: new code in 0 of 2 workers ("))
            gate.touch()
            wait_until(lambda: shows(b"\r\x1b[Kthe restart is complete"))
            assert command.wait() == 0
        finally:
            command.kill()
            os.close(ours)
            os.close(theirs)
    assert b"new code in 1 of 2 workers" in shown or b"new code in 2 of 2 workers" in shown
