"""A word that other tools accept is refused with what to type here."""

import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "run_cluster.py"


@pytest.mark.parametrize(
    ("word", "fix"),
    [
        ("health", "status --check"),
        ("reload", "SIGHUP"),
        ("call", "python -m balancer.client"),
        ("shop.jobs.resize", "did you mean 'shop.jobs:resize'?"),
        ("jobs.py", "for example"),
    ],
)
def test_the_error_names_what_to_type(word, fix):
    ended = subprocess.run(
        [sys.executable, SCRIPT, word], capture_output=True, text=True, timeout=60, check=False
    )
    assert ended.returncode == 2
    assert fix in ended.stderr
