"""Ctrl-C in an asyncio script shows only the script's own traceback."""

import signal
import subprocess
import sys

import pytest

from tests.support.fakes.fake_balancer import balancing, silence
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

SCRIPT = [sys.executable, "-m", "tests.system.clients.interrupted_script"]


@pytest.mark.parametrize(
    "name", ["submit", "leave_block", "gather", "own_tasks", "read_map", "read_stream"]
)
def test_open_calls_print_no_traceback(name):
    with (
        balancing(silence, hello=False) as up,
        running([*SCRIPT, up.address, name], stderr=subprocess.PIPE, text=True) as script,
    ):
        wait_until(lambda: up.asked or up.hellos)  # a stream begins with a hello
        script.send_signal(signal.SIGINT)
        errors = script.communicate(timeout=PATIENCE_S)[1]
    assert errors.startswith("Traceback"), errors[:2000]
    assert errors.endswith("KeyboardInterrupt\n")
    assert "Unavailable" not in errors
