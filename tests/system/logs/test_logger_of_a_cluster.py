"""A ``Cluster``'s tracebacks and stacks go to the logger ``balancer`` if that logger is set up."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import PATIENCE_S

SCRIPT = Path(__file__).with_name("noisy_batch.py")
FRAMES = ["in raise_in_handler", "in raise_in_thread", "in crash_here\n", "in hang_here"]
TO_FILE = "logging.basicConfig(filename='log')"
ALL, NONE = [1, 1, 1, 1], [0, 0, 0, 0]
SETUPS = {
    "handler": ("log.addHandler(logging.FileHandler('log'))", NONE, ALL),
    "high level": ("log.setLevel('CRITICAL')", NONE, NONE),
    "level and root": (f"{TO_FILE}; log.setLevel('INFO')", NONE, ALL),
    "root": (TO_FILE, ALL, [1, 0, 0, 0]),
    "level alone": ("log.setLevel('WARNING')", ALL, NONE),
    "disabled": ("log.setLevel('INFO'); logging.config.dictConfig({'version': 1})", ALL, NONE),
}
"""The script's setup, and how often each of FRAMES is then on stderr and in the file."""


@pytest.mark.short_limit
@pytest.mark.gate_takes_every(3)
@pytest.mark.parametrize("name", SETUPS)
def test_where_tracebacks_and_stacks_go(tmp_path, name):
    setup, on_stderr, in_file = SETUPS[name]
    (file := tmp_path / "log").touch()
    done = subprocess.run(
        [sys.executable, SCRIPT],
        cwd=tmp_path,
        env=os.environ | {"LOG_SETUP": setup},
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )
    assert done.returncode == 0, done.stderr
    assert [done.stderr.count(frame) for frame in FRAMES] == on_stderr
    assert [file.read_text().count(frame) for frame in FRAMES] == in_file
    assert "printed damaged" in done.stderr.splitlines()
    if on_stderr == NONE:
        assert all(line.startswith("printed ") for line in done.stderr.splitlines())
