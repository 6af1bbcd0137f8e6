"""A program's exit and ``Cluster.close`` wait for submitted calls, unless that would be in vain."""

import signal
import subprocess
import sys

import pytest

from tests.support.fakes.fake_balancer import balancing, silence
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S
from tests.system.clients import ending_program
from tests.system.clients.ending_program import CALLS

PROGRAM = [sys.executable, "-m", ending_program.__name__]


def run(*arguments):
    command = [*PROGRAM, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)


@pytest.mark.parametrize(
    ("ending", "others"),
    [
        ("plain", 0),
        ("close", 0),
        ("success_inside_with", 0),
        ("success_before_close", 0),
        ("exit_handler", 0),
        ("thread", 0),
        ("callback", 1),
        ("child_submits", 0),
        ("child_exits", 0),
        ("close_in_a_signal_handler", 1),
    ],
)
def test_all_submitted_calls_run(ending, others, tmp_path):
    done = run(ending, tmp_path)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr
    assert len((tmp_path / "begun").read_text().split()) == CALLS + others


@pytest.mark.parametrize("ending", ["exception", "close_after_an_exception"])
def test_a_failing_program_does_not_wait(ending, tmp_path):
    done = run(ending, tmp_path)
    assert done.returncode == 1
    assert "the program's own" in done.stderr


def test_the_exit_gives_up_a_cluster_that_is_gone_and_says_so_once(tmp_path):
    assert run("gone", tmp_path, free_address()).stderr.splitlines() == [
        f"gave up {CALLS} submitted calls, because no balancer has answered for 0.1 s"
    ]


def test_the_exit_says_why_it_waits_and_one_ctrl_c_ends_that(tmp_path):
    options = {"stderr": subprocess.PIPE, "text": True}
    with (
        balancing(silence) as up,
        running([*PROGRAM, "waits", tmp_path, up.address], **options) as program,
    ):
        assert program.stderr.readline().startswith(f"waiting for {CALLS} submitted calls; ")
        program.send_signal(signal.SIGINT)
        assert f"gave up {CALLS} submitted calls" in program.communicate(timeout=PATIENCE_S)[1]


def test_the_exit_reports_an_unread_map(tmp_path):
    assert "a map() was never read" in run("unread_map", tmp_path, free_address()).stderr
