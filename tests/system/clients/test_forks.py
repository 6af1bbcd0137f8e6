"""A client serves forked children, and what has begun before a fork stays with the parent."""

import os
import subprocess
import sys

import pytest

from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S


@pytest.mark.parametrize(
    "program",
    [
        "pool_beside_calling_threads",
        "open_work_stays_with_the_parent",
        "async_client",
        "child_runs_its_parents_loop",
        "daemon_closes_its_descriptors",
        "cluster_is_killed",
        "closed_stays_closed",
        pytest.param(
            "child_changes_its_user", marks=pytest.mark.skipif(os.geteuid(), reason="needs root")
        ),
    ],
)
def test_a_program_that_forks(tmp_path, program):
    run = subprocess.run(
        [sys.executable, "-m", "tests.system.clients.forking", program],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": python_path(PROJECT)},
        capture_output=True,
        text=True,
        timeout=2 * PATIENCE_S,
    )
    assert (run.returncode, run.stdout) == (0, "done\n"), run.stderr
