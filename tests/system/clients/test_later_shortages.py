"""A client that has worked waits for the end of a shortage of file descriptors or threads."""

import subprocess
import sys

import pytest

from tests.support.fakes.fake_balancer import balancing
from tests.support.processes import PROJECT
from tests.support.waiting import NEVER_S

# Python warns of a fork in a process with threads.
SCRIPT = [sys.executable, "-Wignore:This process", "-m", "tests.system.clients.short_of_resources"]


@pytest.mark.parametrize(
    ("program", "host"),
    [
        ("second_loop", "127.0.0.1"),
        ("fork", "127.0.0.1"),
        ("fork", "127.1"),  # a host name that getaddrinfo resolves without a name server
        ("later_submit", "127.0.0.1"),
    ],
)
def test_a_call_outlasts_a_shortage_or_names_it(program, host):
    with balancing() as up:
        command = [*SCRIPT, program, f"tcp://{host}:{up.port}"]
        done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=NEVER_S)
    assert (done.returncode, done.stderr) == (0, "")
