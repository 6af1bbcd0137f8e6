"""``worker -w N``: consecutive ports, one log, one state for systemd, and one end."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager, suppress

import psutil
import pytest

from balancer.config.cpus import THREAD_VARIABLES, usable_cpus
from balancer.worker.arguments import parse_arguments
from tests.support.cluster_logs import log_file
from tests.support.fixtures.keyed_cluster import LONG_LIMITS
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, cluster_for, wait_for_links
from tests.support.ports import two_free_ports
from tests.support.processes import PROJECT, is_alive, python_path
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = """
import os, time
from pathlib import Path

NUMBER = os.environ["WORKER_NUMBER"]
print(f"number {NUMBER} has {os.environ['OMP_NUM_THREADS']} threads")
while Path(f"hold-{NUMBER}").exists():
    time.sleep(0.01)
assert not Path(f"broken-{NUMBER}").exists(), "no such GPU"

def work(request):
    Path(f"begun-{NUMBER}").touch()
    while not Path("go").exists():
        time.sleep(0.01)
    return NUMBER
"""


class Command:
    def __init__(self, folder, process, systemd):
        self._folder, self.process, self._systemd = folder, process, systemd

    def log(self):
        return (self._folder / "log").read_text()

    def wait_for_log(self, text, times=1):
        wait_until(lambda: self.log().count(text) >= times, what=f"{text!r} in the log")

    def states(self):
        """Return what systemd was told since the last call."""
        states = []
        with suppress(BlockingIOError):
            while True:
                states.append(self._systemd.recv(100, socket.MSG_DONTWAIT).decode())
        return states

    def descendants(self):
        return [one.pid for one in psutil.Process(self.process.pid).children(recursive=True)]


@contextmanager
def running(folder, port, *options, workers=2):
    (folder / "numbered.py").write_text(JOBS)
    command = [sys.executable, "-m", "balancer.worker", "numbered:work", f"-w{workers}", *options]
    command += [f"--bind=tcp://127.0.0.1:{port}", "--key", write_keys(folder / "key", SECRET)]
    left_out = (*THREAD_VARIABLES, "PYTHONUNBUFFERED")
    variables = {name: value for name, value in os.environ.items() if name not in left_out}
    with ExitStack() as stack:
        path = stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")) + "/notify"
        systemd = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(path)
        variables |= {
            "NOTIFY_SOCKET": path,
            "PYTHONPATH": python_path(PROJECT),
            "TMPDIR": str(folder),
        }
        log = stack.enter_context(log_file(folder / "log"))
        process = subprocess.Popen(command, cwd=folder, env=variables, stdout=log, stderr=log)
        stack.callback(process.wait)
        stack.callback(process.kill)
        yield Command(folder, process, systemd)


def test_workers_start_together_and_a_stop_lets_all_finish(tmp_path):
    first = two_free_ports()
    (tmp_path / "hold-2").touch()
    with running(tmp_path, first, "--name=box") as command:
        command.wait_for_log(f"worker box-1 is ready on tcp://127.0.0.1:{first}\n")
        command.wait_for_log(f"box-2       | number 2 has {max(1, usable_cpus() // 2)} threads\n")
        assert command.states() == []
        (tmp_path / "hold-2").unlink()
        both = [f"tcp://127.0.0.1:{port}" for port in (first, first + 1)]
        with cluster_for(tmp_path, both, *LONG_LIMITS) as cluster:
            wait_for_links(cluster, 2)
            calls = [cluster.client.submit(0, once=True) for _ in range(2)]
            wait_until(lambda: len([*tmp_path.glob("begun-*")]) == 2)
            command.process.send_signal(signal.SIGINT)
            command.wait_for_log(" stops\n", times=2)
            command.process.terminate()
            (tmp_path / "go").touch()
            assert sorted(call.result() for call in calls) == ["1", "2"]
        assert command.process.wait(PATIENCE_S) == 0
        assert command.states() == ["READY=1", "STOPPING=1"]


def test_a_killed_supervisor_returns_and_all_end_with_the_command(tmp_path):
    with running(tmp_path, "*", "--log-format=json") as command:
        command.wait_for_log("all 2 workers are ready")
        psutil.Process(command.process.pid).children()[0].kill()
        command.wait_for_log("is ready on", times=3)
        pids = command.descendants()
        assert len(pids) == 4
        command.process.kill()
        wait_until(lambda: not any(map(is_alive, pids)))
        assert command.states() == ["READY=1"]
        records = [json.loads(line) for line in command.log().splitlines()]
    printed = {(one["worker"], one["text"][:10]) for one in records if one.get("output")}
    assert printed == {("numbered:work-1", "| number 1"), ("numbered:work-2", "| number 2")}


def test_a_failed_first_start_stops_all(tmp_path):
    (tmp_path / "broken-2").touch()
    with running(tmp_path, "*") as command:
        assert command.process.wait(PATIENCE_S) == 3
        assert re.search(r"numbered:work-2 .*no such GPU", command.log())
        assert "READY=1" not in command.states()


def test_all_stop_if_a_port_is_taken(tmp_path):
    first = two_free_ports()
    with socket.create_server(("127.0.0.1", first + 1)), running(tmp_path, first) as command:
        assert command.process.wait(PATIENCE_S) == 3
    assert f"cannot bind tcp://127.0.0.1:{first + 1}" in command.log()


def test_a_single_worker_gets_the_variables_too(tmp_path):
    with running(tmp_path, "*", "--log-format=json", workers=1) as command:
        command.wait_for_log(f"number 1 has {usable_cpus()} threads")
        command.process.send_signal(signal.SIGHUP)
        assert command.process.wait(PATIENCE_S) == 0


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("-w 2 --bind tcp://127.0.0.1:6001", "need --key FILE"),
        ("-w 2 --bind ipc://w", "need --key FILE and --bind tcp://"),
        ("-w 3 --bind tcp://*:65534 --key k", "give --bind a lower port"),
        ("-w 2 --bind tcp://*:6001-6002 --key k", "give only the first port"),
        ("-w 0 --bind tcp://*:6001 --key k", "is not a number from 1 to"),
        ("-w 1..4 --bind tcp://*:6001 --key k", "is not a number from 1 to"),
    ],
)
def test_a_mistake_is_refused_with_its_fix(arguments, text, capsys):
    with pytest.raises(SystemExit, match="2"):
        parse_arguments(["jobs:work", *arguments.split()])
    assert text in capsys.readouterr().err
