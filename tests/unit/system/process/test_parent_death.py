"""Nothing outlives its launcher: each layer alone, and a worker with all of them."""

import os
import signal
import socket
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import msgpack
import pytest

from tests.support.processes import PROJECT, is_alive, is_gvisor
from tests.support.waiting import PATIENCE_S
from tests.support.worker_process import (
    ask,
    link,
    serving,
    started,
    wait_until_gone,
)

LINUX_ONLY = pytest.mark.skipif(sys.platform != "linux", reason="only Linux kills for a parent")
LAUNCHER = """
    import os, socket, subprocess, sys, time
    ours, theirs = socket.socketpair()
    fd, pid = theirs.fileno(), os.getpid()
    code = sys.argv[1].replace("LAUNCHER_FD", str(fd)).replace("LAUNCHER_PID", str(pid))
    child = subprocess.Popen(
        [sys.executable, "-c", code], pass_fds=[fd], start_new_session=True, stdout=sys.stdout
    )
    theirs.close()
    time.sleep(1000)
"""


@pytest.fixture
def pids() -> Iterator[list[int]]:
    """Processes to kill in the end, whatever became of the test."""
    started: list[int] = []
    yield started
    for pid in started:
        if is_alive(pid):
            os.kill(pid, signal.SIGKILL)


def launch(code: str, pids: list[int]) -> subprocess.Popen[str]:
    """A launcher whose child runs ``code``, which prints the pids of all that must die."""
    process = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(LAUNCHER), textwrap.dedent(code)],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout is not None
    pids += map(int, process.stdout.readline().split())
    return process


def kill_launcher(process: subprocess.Popen[str]) -> None:
    with process:
        process.kill()


@pytest.mark.slow
@LINUX_ONLY
def test_the_kernel_kills_a_child_that_holds_the_gil(pids: list[int]) -> None:
    launcher = launch(
        """
        import itertools, os
        from balancer.system.process import parent_death
        parent_death.die_with_parent(LAUNCHER_PID)
        print(os.getpid(), flush=True)
        all(itertools.repeat(True))
        """,
        pids,
    )
    assert is_alive(pids[0])
    kill_launcher(launcher)
    wait_until_gone(pids[0])


@LINUX_ONLY
def test_the_kernel_kills_a_child_that_is_frozen(pids: list[int]) -> None:
    launcher = launch(
        """
        import os, time
        from balancer.system.process import parent_death
        parent_death.die_with_parent(LAUNCHER_PID)
        print(os.getpid(), flush=True)
        time.sleep(1000)
        """,
        pids,
    )
    os.kill(pids[0], signal.SIGSTOP)
    kill_launcher(launcher)
    wait_until_gone(pids[0])


@LINUX_ONLY
def test_a_child_whose_parent_is_already_gone_exits_at_once() -> None:
    code = "import os, balancer.system.process.parent_death as death\n"
    code += "death.die_with_parent(os.getpid())"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, timeout=PATIENCE_S)
    assert (done.returncode, done.stderr) == (1, b"")


def test_the_watcher_thread_kills_the_process_group_that_its_process_leads(pids: list[int]) -> None:
    launcher = launch(
        """
        import os, subprocess, time
        from balancer.system.process import parent_death
        parent_death.watch(LAUNCHER_FD)
        print(os.getpid(), subprocess.Popen(["sleep", "1000"]).pid, flush=True)
        time.sleep(1000)
        """,
        pids,
    )
    assert all(map(is_alive, pids))
    kill_launcher(launcher)
    for pid in pids:
        wait_until_gone(pid)


def test_the_watcher_thread_spares_a_group_that_its_process_does_not_lead() -> None:
    code = """if True:
        import sys, time
        from balancer.system.process import parent_death
        parent_death.watch(int(sys.argv[1]))
        print("watching", flush=True)
        time.sleep(1000)
    """
    ours, theirs = socket.socketpair()
    fd = theirs.fileno()
    with ours, theirs:
        process = subprocess.Popen(
            [sys.executable, "-c", code, str(fd)], pass_fds=[fd], stdout=subprocess.PIPE
        )
        theirs.close()
        with process:
            assert process.stdout is not None
            process.stdout.readline()
            ours.sendall(b"dropped")
            ours.close()
            assert process.wait(PATIENCE_S) == 1  # And we, of the same group, are here to see it.


@LINUX_ONLY
@pytest.mark.skipif(is_gvisor(), reason="it cannot kill a group at a hangup")
def test_the_death_of_the_launcher_kills_a_process_and_its_children(pids: list[int]) -> None:
    launcher = launch(
        """
        import itertools, os, subprocess
        from balancer.system.process import parent_death
        parent_death.kill_group_on_hangup(LAUNCHER_FD)
        parent_death.watch(LAUNCHER_FD)
        parent_death.die_with_parent(LAUNCHER_PID)
        print(os.getpid(), subprocess.Popen(["sleep", "1000"]).pid, flush=True)
        all(itertools.repeat(True))
        """,
        pids,
    )
    assert all(map(is_alive, pids))
    kill_launcher(launcher)
    for pid in pids:
        wait_until_gone(pid)


@pytest.mark.slow
def test_a_worker_dies_when_its_launcher_hangs_up() -> None:
    with serving("tests.support.handlers.worker_jobs:start_child") as (worker, req):
        child = msgpack.unpackb(ask(req, "x").value)
        assert is_alive(child)
        worker.launcher.close()
        assert worker.exit_code() == -signal.SIGKILL
        wait_until_gone(child)


def test_a_worker_that_leads_no_group_dies_alone() -> None:
    with started("workers.demo:echo", leads_group=False) as worker:
        assert worker.event()["event"] == "ready"
        worker.launcher.close()
        assert worker.exit_code() == 1


def test_what_a_handler_started_does_not_hide_the_end_of_its_worker() -> None:
    with serving("tests.support.handlers.worker_jobs:start_in_shell") as (worker, req):
        assert ask(req, "x").status == 200
        worker.process.kill()
        assert worker.launcher.recv(1) == b""


WITH_SOCKET = ["--launcher-fd", "LAUNCHER_FD", "--launcher-pid", "LAUNCHER_PID"]
WITHOUT_SOCKET = ["--launcher-pid", "LAUNCHER_PID"]


@pytest.mark.slow
@pytest.mark.parametrize("options", [WITH_SOCKET, pytest.param(WITHOUT_SOCKET, marks=LINUX_ONLY)])
@pytest.mark.parametrize("moment", ["at its start", "when it serves"])
def test_no_worker_outlives_a_launcher_that_is_killed(
    moment: str, options: list[str], tmp_path: Path, pids: list[int]
) -> None:
    address = f"ipc://{tmp_path}/w"
    command = [
        sys.executable,
        "-m",
        "balancer.worker",
        "workers.demo:echo",
        "--bind",
        address,
        *options,
    ]
    launcher = launch(
        f"import os; print(os.getpid(), flush=True); os.execv({sys.executable!r}, {command})", pids
    )
    if moment == "when it serves":
        with link(address) as req:
            assert ask(req, "x").status == 200
    kill_launcher(launcher)
    wait_until_gone(pids[0])


@pytest.mark.slow
def test_a_signal_reaches_the_loop_although_a_thread_has_other_descriptors() -> None:
    """The kernel gives a signal to any thread that can take it. The main thread cannot while it
    starts a process, and after a SIGCONT the thread that wakes first takes it."""
    program = """
        import os, signal, sys, threading, time
        from balancer.system.process.event_loop import Loop
        from balancer.system.process.parent_death import start_launcher_thread

        start_launcher_thread(threading.Event().wait, "waits")
        loop = Loop()
        loop.on_signal(signal.SIGTERM, sys.exit)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(0.1)  # time for the other thread to take it
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
        loop.after(0, lambda: sys.exit("the signal was lost"))
        loop.turn()
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(program)], cwd=PROJECT, check=True)


PROBED = """
    import os, signal, socket, sys
    from balancer.system.process import parent_death

    kind, is_like_gvisor, is_blocked = sys.argv[1], *map(eval, sys.argv[2:])
    received, write = [], os.write

    def write_and_signal(descriptor, data):
        import fcntl

        if fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ASYNC:
            signal.raise_signal(fcntl.fcntl(descriptor, fcntl.F_GETSIG))
        return write(descriptor, data)

    if is_like_gvisor:
        os.write = write_and_signal
    signal.signal(parent_death.PROBE_SIGNAL, lambda *_: received.append("a signal"))
    mask = {parent_death.PROBE_SIGNAL} if is_blocked else set()
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    ends = os.pipe() if kind == "pipe" else [end.detach() for end in socket.socketpair()]
    is_armed = parent_death.kill_on_hangup(ends[1], os.getpid())
    os.write(ends[1], b"a report")
    assert (received, signal.sigpending()) == ([], set())
    assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == mask
    print(is_armed, flush=True)
    os.close(ends[0])
"""


@pytest.mark.slow
@LINUX_ONLY
@pytest.mark.parametrize("is_blocked", [False, True], ids=["open", "blocked"])
@pytest.mark.parametrize("is_like_gvisor", [False, True], ids=["this kernel", "like gVisor"])
@pytest.mark.parametrize("kind", ["pipe", "socket"])
def test_the_kernel_kills_at_a_hangup_unless_it_would_at_a_write(kind, is_like_gvisor, is_blocked):
    command = [sys.executable, "-c", textwrap.dedent(PROBED), kind]
    command += [str(is_like_gvisor), str(is_blocked)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    is_safe = not (is_like_gvisor or is_gvisor())
    expected = ("True\n", -signal.SIGKILL) if is_safe else ("False\n", 0)
    assert (done.stdout, done.returncode) == expected, done.stderr
