"""top as a whole: a real process in a pseudo-terminal, before a cluster that is scripted."""

import contextlib
import os
import re
import signal
import socket
import termios
from pathlib import Path

import pytest

from balancer.protocol.control.queries import NotRunning, connect
from balancer.system.text.run_and_install_commands import TO_TYPE
from tests.support.cluster import command_here
from tests.support.fakes.answered_requests import answer
from tests.support.fakes.fake_cluster import FakeCluster, event, worker
from tests.support.processes import is_stopped, python_path
from tests.support.top.terminals import DOWN, UP, top
from tests.support.waiting import PATIENCE_S

THREE = [worker("slow-1"), worker("slow-2", "busy"), worker("slow-3")]


def fill_backlog(name: str) -> list[socket.socket]:
    """Connect until nobody else can."""
    waiting: list[socket.socket] = []
    with contextlib.suppress(NotRunning):
        while True:
            waiting.append(connect(name, timeout_s=0.0))
    return waiting


def test_top_shows_the_cluster_and_follows_its_changes() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for(cluster.name, "running", "▸ slow-1", "slow-2  busy", "slow-3")
        cluster.set_worker("slow-3", state="down", why="killed by SIGKILL 0.1 s ago")
        cluster.emit(event("killed by SIGKILL after 3 s", "slow-3", "warning"))
        terminal.wait_for("slow-3  down", "killed by SIGKILL after 3 s")
        cluster.change(lambda status: answer(status, {0.002: 500}))
        terminal.wait_for("200 500")


def test_keys_and_events_cause_no_status_request() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name, "--interval", "1h") as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press("jj")
        terminal.wait_for("▸ slow-3")
        for number in range(1000):
            cluster.emit(event(f"line {number} ends"))
        terminal.wait_for("line 999 ends")
        assert sorted(question["op"] for question in cluster.asked) == ["events", "status"]


def test_a_kill_is_confirmed_then_sent_and_its_answer_shown() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press(b"\x1b[200~xyq\x1b[201~" + DOWN + DOWN + UP)  # what is pasted is no key
        terminal.wait_for("▸ slow-2")
        terminal.press("x\x1b")
        terminal.wait_for("cancelled")
        terminal.press("x")
        terminal.wait_for("kill slow-2 (pid")
        assert cluster.orders() == []
        terminal.press("y")
        terminal.wait_for("slow-2 is killed")
        assert cluster.orders() == [
            {"op": "kill", "worker": "slow-2", "pid": worker("slow-2")["pid"], "by": "top"}
        ]


@pytest.mark.parametrize(
    "key",
    ["\x1bx", "\x1b[d", "\x1bOq", "\x1b[57399u"],
    ids=["Alt-x", "Shift-Left in rxvt", "1 on the keypad", "0 on the keypad in kitty"],
)
def test_the_letter_in_an_unknown_escape_sequence_is_no_command(key: str) -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press("x")
        terminal.wait_for("kill slow-1 (pid")
        terminal.press(key)
        terminal.wait_for("cancelled")
        terminal.press("j")
        terminal.wait_for("▸ slow-2")
        assert cluster.orders() == []


def test_top_follows_the_size_of_its_window() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name, "--interval", "1h") as terminal:
        terminal.wait_for("FAILED", "q quit")
        terminal.resize(160, 45)
        terminal.wait_for("EMPTY  TIMEOUT  DIED  GARBLED", "q quit")
        terminal.resize(60, 3)
        terminal.wait_until(lambda seen: "EMPTY" not in seen and "slow-1" in seen)
        terminal.resize(1, 1)
        terminal.resize(80, 24)
        terminal.wait_for("FAILED", "q quit")


@pytest.mark.parametrize(("key", "number"), [("\x03", signal.SIGINT), ("\x1c", signal.SIGQUIT)])
def test_a_key_ends_it_and_the_terminal_is_as_before(key: str, number: signal.Signals) -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press(key)
        assert terminal.wait_for_end() == 128 + number
        assert terminal.is_as_found()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_signal_ends_it_and_the_terminal_is_as_before(number: signal.Signals) -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.process.send_signal(number)
        assert terminal.wait_for_end() == 128 + number
        assert terminal.is_as_found()


def test_top_ends_when_its_terminal_is_closed() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        with open(os.devnull) as nothing:
            os.dup2(nothing.fileno(), terminal.ours)
        # Python exits with 120 if it cannot write the rest of its output.
        assert terminal.process.wait(PATIENCE_S) in (120, 128 + signal.SIGHUP)


def test_the_keys_for_far_steps_move_the_selection() -> None:
    workers = [worker(f"slow-{number}") for number in range(11, 36)]
    with FakeCluster(*workers) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-11")
        for key, selected in ("[6~", 21), ("[F", 35), ("[5~", 25), ("[H", 11):
            terminal.press(f"\x1b{key}")
            terminal.wait_for(f"▸ slow-{selected}")


@pytest.mark.parametrize(("env", "is_coloured"), [({}, True), ({"NO_COLOR": "1"}, False)])
def test_no_color_turns_the_colours_off(env: dict[str, str], is_coloured: bool) -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name, env=env) as terminal:
        terminal.wait_for("▸ slow-1", "q quit")
        colours = {(cell.fg, cell.bg) for line in terminal.cells() for cell in line}
        assert (colours != {("default", "default")}) == is_coloured


def test_our_own_error_leaves_the_terminal_as_before() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        cluster.change(lambda status: status.pop("queue"))
        assert terminal.wait_for_end() == 1
        assert terminal.is_as_found()
        # Python colours a traceback.
        assert b"KeyError: 'queue'" in re.sub(rb"\x1b\[[\d;]*m", b"", terminal.output)


# ``wait`` returns when the kernel has stopped top again, because top sets the terminal's mode.
@pytest.mark.job_control
@pytest.mark.parametrize("then", ["", "bg; wait %1; bg; wait %1;"], ids=["fg", "bg and fg"])
def test_ctrl_z_suspends_top_and_fg_continues_it(then: str) -> None:
    shell = ("bash", "-c", f'set -m; "$@"; {then} echo suspended; read; fg >/dev/null', "-")
    with FakeCluster(*THREE) as cluster, top(cluster.name, prefix=shell) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press("\x1a")  # Ctrl-Z
        terminal.wait_for("suspended")
        assert terminal.is_as_found()
        terminal.press("\n")
        terminal.wait_until(lambda _: not terminal.is_as_found())
        terminal.press("j")
        terminal.wait_for("▸ slow-2")
        terminal.press("q")
        assert terminal.wait_for_end() == 0
        assert terminal.is_as_found()


def test_top_takes_the_terminal_back_after_sigstop_and_sigcont() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1", "q quit")
        terminal.process.send_signal(signal.SIGSTOP)
        terminal.wait_until(lambda _: is_stopped(terminal.process.pid))
        # Do what an interactive shell does when its job is stopped.
        termios.tcsetattr(terminal.theirs, termios.TCSANOW, terminal.found)
        os.write(terminal.theirs, b"\x1b[2J\x1b[H[1]+ Stopped")
        terminal.process.send_signal(signal.SIGCONT)
        terminal.wait_until(lambda seen: "q quit" in seen and "Stopped" not in seen)
        terminal.press("q")
        assert terminal.wait_for_end() == 0
        assert terminal.is_as_found()


@pytest.mark.job_control
def test_kill_ends_a_suspended_top() -> None:
    # An interactive shell continues the job by itself after such a ``kill``.
    script = 'set -m; "$@"; pid=$(jobs -p); kill %1; bg; while kill -0 $pid; do sleep 0.1; done'
    shell = ("bash", "-c", f"{script}; echo ended; read", "-")
    with FakeCluster(*THREE) as cluster, top(cluster.name, prefix=shell) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press("\x1a")
        terminal.wait_for("ended")
        assert terminal.is_as_found()


@pytest.mark.job_control
def test_top_does_not_take_over_the_mode_of_the_shells_line_editor() -> None:
    """zsh turns Ctrl-Z off while it reads a command."""
    script = 'set -m; "$@"; stty susp undef; echo suspended; read; fg >/dev/null; echo again; read'
    shell = ("bash", "-c", script, "-")
    with FakeCluster(*THREE) as cluster, top(cluster.name, prefix=shell) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press("\x1a")
        terminal.wait_for("suspended")
        terminal.press("\n")
        terminal.wait_until(lambda _: terminal.output.count(b"\x1b[?1049h") >= 2)
        terminal.press("\x1a")
        terminal.wait_for("again")


def test_ctrl_z_does_not_suspend_top_without_job_control() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        terminal.press("\x1a")
        terminal.wait_until(lambda _: terminal.output.count(b"\x1b[?1049h") >= 2)
        terminal.press("j")
        terminal.wait_for("▸ slow-2")


# --- what may befall the cluster ------------------------------------------------------------------


def test_top_waits_for_the_cluster_survives_its_end_and_finds_it_again() -> None:
    cluster = FakeCluster(*THREE)
    with top(cluster.name) as terminal:
        terminal.wait_for("not running", "q quit")
        with cluster:
            terminal.wait_for("▸ slow-1")
        terminal.wait_for("not running", "It ended", "Start one with:", "--name")
        with cluster:
            terminal.wait_for("▸ slow-1")
            cluster.is_silent = True
            terminal.press("dy")
            terminal.wait_for("drain slow-1 …")
        terminal.wait_for("the cluster ended before it answered 'drain slow-1'")


def test_a_launcher_that_does_not_answer_is_reported_and_not_asked_again() -> None:
    with FakeCluster(*THREE) as cluster, top(cluster.name) as terminal:
        terminal.wait_for("▸ slow-1")
        cluster.is_silent = True
        asked = len(cluster.asked_for("status"))
        terminal.wait_for("no answer for", "▸ slow-1")
        assert len(cluster.asked_for("status")) <= asked + 1
        terminal.press("q")
        assert terminal.wait_for_end() == 0


def test_a_launcher_with_a_full_backlog_is_reported_until_it_accepts() -> None:
    cluster = FakeCluster(*THREE)
    cluster.start(is_accepting=False)
    waiting = fill_backlog(cluster.name)
    with top(cluster.name) as terminal:
        terminal.wait_for("no answer for")
        for connection in waiting:
            connection.close()
        cluster.accept()
        terminal.wait_for("▸ slow-1", "running")
    cluster.stop()


# --- refusals -------------------------------------------------------------------------------------


def test_without_a_terminal_top_suggests_the_status_command() -> None:
    done = command_here("top")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr == (
        f"run_cluster.py: error: top needs a terminal; without one, use: {TO_TYPE} status\n"
    )


@pytest.mark.parametrize("package", ["prompt_toolkit", "rich"])
def test_without_the_extra_it_names_what_to_install(tmp_path: Path, package: str) -> None:
    (tmp_path / f"{package}.py").write_text(f"raise ModuleNotFoundError(name={package!r})")
    with top("any", env={"PYTHONPATH": python_path(tmp_path)}) as terminal:
        assert terminal.wait_for_end() == 2
        # Where a line of the screen ends depends on the path of this environment.
        assert "theextra'ui':" in "".join(terminal.screen().split())
        assert re.search(rb"-m pip install 'prompt-toolkit>=\S+ 'rich>=", terminal.output)
        assert b"Traceback" not in terminal.output


@pytest.mark.parametrize(
    ("interval", "reason"),
    [("1ms", "write a duration from 100ms"), ("often", "'often' is not a duration")],
)
def test_an_impossible_interval_is_refused(interval: str, reason: str) -> None:
    done = command_here("top", "--interval", interval)
    assert done.returncode == 2
    assert reason in done.stderr


def test_a_dumb_terminal_is_refused() -> None:
    with top("any", env={"TERM": "dumb"}, size=(200, 24)) as terminal:
        assert terminal.wait_for_end() == 2
        assert "with TERM=dumb cannot show 'top'" in terminal.screen()
