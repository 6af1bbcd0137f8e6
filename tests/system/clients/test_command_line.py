"""The command line of the client, as a real process: signals, pipes and a terminal."""

import contextlib
import os
import pty
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.client.command_line import COMMAND, knowing
from tests.support.fakes.fake_balancer import balancing, silence
from tests.support.ports import free_address
from tests.support.processes import is_sleeping, running, take_terminal
from tests.support.waiting import PATIENCE_S, wait_until

ENVIRONMENT = {**os.environ, "TERM": "dumb"}


def test_ctrl_c_ends_a_waiting_request_quietly() -> None:
    with balancing(silence) as up:
        command = [*COMMAND, "--connect", up.address, "hello"]
        with running(command, stderr=subprocess.PIPE) as process:
            up.wait_for(1)
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, errors) == (130, b"")


CTRL_C_DURING_A_MESSAGE = """
import io, signal, sys, threading, time
from balancer.client.command_line import main, waiting_message

class InterruptedFile(io.FileIO):
    def write(self, data):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        time.sleep(0.5)  # the command could begin to exit meanwhile
        return super().write(data)

sys.stderr = io.TextIOWrapper(io.BufferedWriter(InterruptedFile(2, "w")), line_buffering=True)
waiting_message.SLOW_S = 0.1
sys.exit(main.main())
"""


def test_ctrl_c_while_a_message_is_printed_does_not_abort_python() -> None:
    command = [sys.executable, "-c", CTRL_C_DURING_A_MESSAGE, "--connect", free_address(), "hello"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 130, done.stderr
    assert done.stderr.startswith("No cluster answers yet")


def test_a_closed_stdout_gives_exit_code_1_and_no_traceback() -> None:
    with balancing() as up:
        command = [*COMMAND, "--connect", up.address]
        with running(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        ) as process:
            assert process.stdin
            assert process.stdout
            assert process.stderr
            process.stdin.write(b"first\n")
            process.stdin.flush()
            assert process.stdout.readline() == b"first\n"
            process.stdout.close()
            process.stdin.write(b"second\nthird\n")
            process.stdin.close()
            assert process.stderr.read() == b""
            assert process.wait(PATIENCE_S) == 1


# --- the prompt ---------------------------------------------------------------------------------


class Terminal:
    """What a person at the prompt types and sees."""

    def __init__(self, process: subprocess.Popen[bytes], descriptor: int) -> None:
        self.process = process
        self._descriptor = descriptor
        self._seen = ""

    def type(self, text: str) -> None:
        os.write(self._descriptor, text.encode())

    def see(self, text: str) -> None:
        """Wait until it is on the screen, below what was seen before."""
        while text not in self._seen:
            assert select.select([self._descriptor], [], [], PATIENCE_S)[0], self._seen
            self._seen += os.read(self._descriptor, 4096).decode()
        self._seen = self._seen.partition(text)[2]

    def leave(self, keys: str) -> int:
        """Type the keys and return the exit status."""
        # Python's readline notices a signal only if it interrupts the main thread's wait. It misses
        # one that comes earlier, or that a thread takes which is just starting.
        wait_until(lambda: all(map(is_sleeping, self._thread_ids())), what="all threads' sleep")
        self.type(keys)
        return self.process.wait(PATIENCE_S)

    def _thread_ids(self) -> list[int]:
        """Return the ids of the process's threads; without /proc, only the process's own id."""
        pid = self.process.pid
        return [int(path.name) for path in Path(f"/proc/{pid}/task").glob("*")] or [pid]


@contextlib.contextmanager
def prompt(*arguments: str) -> Iterator[Terminal]:
    ours, theirs = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
    options = {"env": ENVIRONMENT, "start_new_session": True, "preexec_fn": take_terminal}
    with open(ours, "rb"), running([*COMMAND, *arguments], **streams, **options) as process:
        os.close(theirs)
        yield Terminal(process, ours)


def test_the_prompt_is_a_conversation() -> None:
    with balancing(knowing) as up, prompt("--connect", up.address) as terminal:
        terminal.see("You: ")
        terminal.type("hello\n")
        terminal.see("Load Balancer: hello")
        terminal.see("You: ")
        terminal.type("\n")
        terminal.see("You: ")
        terminal.type("unknown\n")
        terminal.see("Load Balancer: Error 503: Service Unavailable.")
        terminal.see("You: ")
        assert terminal.leave("exit\n") == 0
        assert [asked.payload for asked in up.asked] == ["hello", "unknown"]


@pytest.mark.parametrize("key", ["\x03", "\x04"])
def test_ctrl_c_and_ctrl_d_leave_the_prompt_politely(key: str) -> None:
    with balancing() as up, prompt("--connect", up.address) as terminal:
        terminal.see("You: ")
        assert terminal.leave(key) == 0


def test_a_person_is_told_when_an_answer_takes_long_and_may_leave_with_ctrl_c() -> None:
    nobody = free_address()
    with prompt("--connect", nobody) as terminal:
        terminal.see("You: ")
        terminal.type("hello\n")
        terminal.see("No cluster answers yet")
        assert terminal.leave("\x03") == 0
    with balancing(silence) as up, prompt("--connect", up.address) as terminal:
        terminal.see("You: ")
        terminal.type("hello\n")
        terminal.see("Still waiting for the cluster's answer.")
        assert terminal.leave("\x03") == 0


def test_the_prompt_reads_json_and_explains_invalid_json() -> None:
    with balancing() as up, prompt("--connect", up.address, "--json") as terminal:
        terminal.see("You: ")
        terminal.type("{\n")
        terminal.see("Load Balancer: This request cannot be sent: { is not JSON")
        terminal.type('{"a": 1}\n')
        terminal.see('Load Balancer: {"a":1}')
