"""The plugins of ``tests/support/``, each in a run of pytest on a small file of tests."""

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.support.processes import PROJECT

# With raised limits, the inner run would inherit them. Its pauses must not meet those of this run.
pytestmark = pytest.mark.real_limits


def run_pytest(folder, source, *options, python=(sys.executable,)):
    """Return the exit code and the output."""
    (folder / "test_it.py").write_text("import pytest\n" + textwrap.dedent(source))
    settings = "-c", "pyproject.toml", "-p", "tests.conftest", "-p", "no:cacheprovider"
    command = [*python, "-m", "pytest", *settings, "--tb=short", *options, folder]
    variables = os.environ | {"PYTEST_ADDOPTS": ""}
    done = subprocess.run(command, cwd=PROJECT, env=variables, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


@pytest.fixture
def with_three_packages(tmp_path_factory):
    """Return the command of a Python that has only pyzmq, msgpack, and pytest with its needs."""
    folder = tmp_path_factory.mktemp("packages")
    names = "zmq pyzmq.libs msgpack pytest _pytest py.py pluggy iniconfig packaging pygments"
    for name in names.split():
        (folder / name).symlink_to(Path(pytest.__file__).parents[1] / name)
    return "env", f"PYTHONPATH={folder}", sys.executable, "-S"


def test_limits_are_raised_in_each_process_unless_the_test_is_marked(tmp_path):
    source = """
        import subprocess, sys
        from balancer.client import call

        @pytest.fixture(scope="module")
        def in_shared_process():
            program = "from balancer.client import call; print(call.GRACE_S)"
            return float(subprocess.check_output([sys.executable, "-c", program]))

        def test_before(in_shared_process):
            assert call.GRACE_S == in_shared_process == 10

        @pytest.mark.real_limits
        def test_marked(in_shared_process):
            assert call.GRACE_S == in_shared_process < 1

        def test_after(in_shared_process):
            assert call.GRACE_S == in_shared_process == 10
    """
    code, output = run_pytest(tmp_path, source, "-n0")
    assert (code, "3 passed" in output) == (0, True), output


def test_pauses_fail_a_test_that_races_the_clock_and_leave_out_a_marked_one(tmp_path):
    source = """
        import time

        def test_races():
            for _ in range(6000):
                before = time.monotonic()
                time.sleep(0.01)
                assert time.monotonic() - before < 1

        @pytest.mark.short_limit
        def test_marked(): ...
    """
    _, output = run_pytest(tmp_path, source, "-n1", "--pauses", "1")
    assert re.search(r"^1 failed in ", output, re.M), output
    assert re.search(r"pauses of 1 s -+\n.* the test itself", output), output


def test_the_report_of_a_failure_has_the_log_of_each_cluster_of_that_test(tmp_path):
    source = """
        import balancer
        from tests.support.cluster import LaunchedCluster

        @pytest.fixture(scope="module")
        def shared():
            with LaunchedCluster("workers.demo:server1", "-w", "1"):
                yield

        def test_earlier(shared):
            with LaunchedCluster("workers.demo:server2", "-w", "1"):
                pass

        def test_fails(shared):
            with LaunchedCluster("workers.demo:server3", "-w", "1"):
                pass
            with balancer.Cluster("workers.demo:echo", workers=1):
                assert False
    """
    _, output = run_pytest(tmp_path, source, "-n0")
    assert set(re.findall(r"\b(server\d|echo)-1\b", output)) == {"server1", "server3", "echo"}


NEEDS_NUMPY = """
    def test_imports():
        import numpy

    @pytest.mark.needs("numpy")
    def test_needs(): ...

    def test_runs(): ...

    def test_has_a_wrong_import():
        import balancer.numpy
"""


def test_one_line_says_what_is_left_out_for_a_missing_package(tmp_path, with_three_packages):
    (tmp_path / "test_other.py").write_text("import hypothesis")
    _, output = run_pytest(tmp_path, NEEDS_NUMPY, python=with_three_packages)
    assert "1 failed, 1 passed, 3 skipped" in output
    [line] = re.findall("Left out.*", output)
    assert line.endswith("(files: 1, other tests: 2): pip install -e '.[test]'")
    assert "hypothesis, numpy" in line


def test_with_no_skips_a_missing_package_is_a_failure(tmp_path, with_three_packages):
    _, output = run_pytest(tmp_path, NEEDS_NUMPY, "--no-skips", python=with_three_packages)
    assert "2 failed, 1 passed, 1 error" in output
