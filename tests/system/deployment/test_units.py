"""A printed unit may bind its ports, and that of a worker runs a worker."""

import os
import shlex
import shutil
import subprocess

import pytest

from balancer import Client
from balancer.protocol.net.keys.key_file import create_key_file
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.cluster_logs import log_file
from tests.support.clusters.systemd_units import settings_of, unit_in
from tests.support.ports import free_address
from tests.support.processes import python_path, running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

JOBS = """import os, time
def hold(request):
    open("held", "w").close()
    while not os.path.exists("release"):
        time.sleep(0.01)
    return "done"
"""
LOW_PORTS = [
    "jobs:hold --http 127.0.0.1:443",
    "jobs:hold --dashboard 127.0.0.1:80",
    "jobs:hold --bind tcp://127.0.0.1:1023",
    "worker jobs:hold --bind tcp://127.0.0.1:601",
]
OTHERS = [
    "jobs:hold --http 127.0.0.1:1024",
    "jobs:hold --http unix:/run/shop/a:80",
    "worker jobs:hold --bind tcp://127.0.0.1:6001",
    "worker jobs:hold --bind ipc:///run/no-such-jobs/100%:80",
]


@pytest.mark.parametrize("arguments", LOW_PORTS + OTHERS)
def test_only_a_low_port_gets_the_capability(tmp_path, arguments):
    settings = settings_of(unit_in(tmp_path, *arguments.split()))
    expected = "CAP_NET_BIND_SERVICE" if arguments in LOW_PORTS else None
    assert settings.get("AmbientCapabilities") == expected


def test_a_unit_for_one_user_warns_of_a_low_port():
    ended = command_here("systemd", "--user", *LOW_PORTS[0].split())
    assert "CAP_NET_BIND_SERVICE" in ended.stderr
    assert (ended.returncode, settings_of(ended.stdout).get("AmbientCapabilities")) == (0, None)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
@pytest.mark.parametrize("arguments", [LOW_PORTS[0], LOW_PORTS[-1], OTHERS[-1]])
def test_systemd_accepts_the_unit_under_its_name(tmp_path, arguments):
    unit = unit_in(tmp_path, *arguments.split())
    file = tmp_path / os.path.basename(unit.partition(",")[0])
    file.write_text(unit)
    ended = subprocess.run(["systemd-analyze", "verify", file], capture_output=True, text=True)
    complaints = [line for line in ended.stderr.splitlines() if "Special user" not in line]
    assert (ended.returncode, [line for line in complaints if file.name in line]) == (0, [])


@pytest.mark.parametrize("arguments", ["--check", "--bind tcp://127.0.0.1:6001 --key missing.key"])
def test_a_worker_that_would_not_serve_gets_no_unit(arguments):
    ended = command_here("systemd", "worker", "jobs:hold", *arguments.split())
    assert (ended.returncode, ended.stdout) == (2, "")


def test_the_service_of_a_worker_finishes_its_request_at_a_stop(tmp_path):
    address = free_address()
    key = tmp_path / "cluster.key"
    create_key_file(key)
    (tmp_path / "jobs.py").write_text(JOBS)
    (tmp_path / "cluster.toml").write_text(f'[[pool]]\nname = "far"\nendpoints = ["{address}"]')
    unit = settings_of(unit_in(tmp_path, "worker", "jobs:hold", "--bind", address, "--key", key))
    options = ("--config", "cluster.toml", "--key", key.name, *LONG_TIMEOUTS)
    command, log = shlex.split(unit["ExecStart"]), tmp_path / "worker.log"
    bare = {"PYTHONPATH": python_path()}
    with (
        log_file(log) as file,
        running(command, cwd=unit["WorkingDirectory"], env=bare, stderr=file) as service,
        LaunchedCluster(*options, cwd=tmp_path) as cluster,
        Client(cluster.address, key=key, timeout=NEVER_S) as client,
    ):
        cluster.wait_for_workers(1)
        held = client.submit("")
        wait_until((tmp_path / "held").exists)
        service.terminate()
        wait_until(lambda: " stops" in log.read_text())
        (tmp_path / "release").touch()
        assert held.result(PATIENCE_S) == "done"
        assert service.wait(PATIENCE_S) == 0
