"""What differs on Windows and macOS, imitated on this system."""

import os
import resource
import subprocess
import sys

import pytest

from balancer import Cluster, Executor
from balancer.system.process.descriptor_limit import raise_descriptor_limit
from tests.support.cluster import run_cluster_command
from tests.support.fakes.fake_cluster import FakeCluster, worker
from tests.support.processes import PROJECT
from tests.support.top.terminals import Terminal
from tests.support.waiting import wait_until
from tests.unit.system.process.linux_traits import linux_traits

WINDOWS = """import sys
sys.platform = "win32"
sys.modules.update(fcntl=None, resource=None, termios=None, pwd=None)
"""
LINE = "failover-cluster does not support Windows: run it in WSL 2 or in a Linux container\n"


def error_on_windows(folder, *arguments):
    (folder / "sitecustomize.py").write_text(WINDOWS)
    env = {**os.environ, "PYTHONPATH": str(folder)}
    ended = subprocess.run([sys.executable, *arguments], cwd=PROJECT, env=env, capture_output=True)
    assert ended.returncode == 1
    return ended.stderr.decode()


@pytest.mark.parametrize("command", ["run_cluster.py status", "-m balancer.client --help"])
def test_a_command_on_windows_prints_one_line(tmp_path, command):
    assert error_on_windows(tmp_path, *command.split()) == LINE


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Client", "Cluster", "Executor"])
def test_an_import_on_windows_fails_with_the_line_about_the_platform(tmp_path, name):
    assert error_on_windows(tmp_path, "-c", f"from balancer import {name}").endswith(LINE)


@pytest.mark.parametrize(("kernel_max", "raised"), [(10_240, 10_240), (61_440, 32_768), (256, 256)])
def test_the_descriptor_limit_stays_below_that_of_macos(monkeypatch, kernel_max, raised):
    limits = [256, resource.RLIM_INFINITY]

    def set_limits(_, wanted):
        if wanted[0] > kernel_max:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = wanted

    monkeypatch.setattr(resource, "getrlimit", lambda _: limits)
    monkeypatch.setattr(resource, "setrlimit", set_limits)
    assert raise_descriptor_limit() == limits[0] == raised


@pytest.mark.slow
def test_top_needs_no_call_that_macos_lacks(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(
        "import os, select\ndel os.pipe2, os.sched_getaffinity, select.epoll, select.poll\n"
        "os.process_cpu_count = os.cpu_count  # on Linux, it calls sched_getaffinity"
    )
    with FakeCluster(worker("slow-1")) as cluster:
        command = run_cluster_command("top", "--name", cluster.name)
        terminal = Terminal(80, 24, *command, env={"PYTHONPATH": str(tmp_path)})
        try:
            wait_until(lambda: "slow-1" in terminal.screen(), what="the worker on the screen")
            terminal.press("q")
            assert terminal.wait_for_end() == 0
        finally:
            terminal.close()


@pytest.mark.slow
def test_only_like_macos_hides_linux_from_the_tests_and_from_workers(pytestconfig):
    is_visible = os.uname().sysname == "Linux" and not pytestconfig.option.like_macos
    with Cluster(linux_traits, workers=1) as cluster, Executor(1) as executor:
        answers = linux_traits(0), cluster.call(0), executor.submit(linux_traits, 0).result()
    assert answers == (dict.fromkeys(answers[0], is_visible),) * 3
