"""A real worker process, started the way a launcher starts it, and a strict REQ to talk to it."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgpack
import psutil
import zmq

from balancer.protocol.vocabulary import WorkerReply
from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_reply import HandlerRaised, decode_worker_reply
from tests.support.processes import is_alive, is_sleeping, running
from tests.support.unix_sockets import roomy
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

ANY_PORT = "tcp://127.0.0.1:*"
WITHOUT_TIMEOUTS = f"""
import runpy
from balancer.worker.sockets import inbox, rep_socket
inbox.POLL_TIMEOUT_MS = rep_socket.LINGER_MS = rep_socket.HANDSHAKE_IVL_MS = {NEVER_S * 1000:.0f}
runpy.run_module("balancer.worker", run_name="__main__")
"""
"""A worker in which no reply has to beat a timeout, and no timeout hides a missed wake-up."""


@dataclass
class Worker:
    process: subprocess.Popen[bytes]
    launcher: socket.socket
    stderr: Path

    def event(self) -> dict[str, Any]:
        """The next line that the worker tells its launcher."""
        with self.launcher.makefile("rb", buffering=0) as lines:
            return dict(json.loads(lines.readline()))

    def release(self) -> None:
        """Let a handler go on that waits in ``jobs.hold``."""
        os.write(self.process.stdin.fileno(), b"!")

    def interrupt(self, number: int) -> None:
        """Send the signal while the main thread is in a system call, and wait for its delivery."""
        pid = self.process.pid
        wait_until_asleep(pid)
        self.process.send_signal(number)
        # The signal wakes the thread, which cannot sleep again before it has taken the signal.
        wait_until(lambda: not is_alive(pid) or is_sleeping(pid), what="the signal's delivery")

    def exit_code(self) -> int:
        return self.process.wait(PATIENCE_S)

    def log(self) -> str:
        # Opened anew: the place in the file that we hand on to the worker is the worker's, too.
        return self.stderr.read_text()


@contextlib.contextmanager
def started(
    handler: str,
    *options: str,
    bind: str = ANY_PORT,
    leads_group: bool = True,
    has_timeouts: bool = False,
) -> Iterator[Worker]:
    """A worker that is tied to us; killed in the end, with its whole group if it leads one."""
    ours, theirs = map(roomy, socket.socketpair())  # a test may read a report only later
    ours.settimeout(PATIENCE_S)
    program = ["-m", "balancer.worker"] if has_timeouts else ["-c", WITHOUT_TIMEOUTS]
    command = [sys.executable, *program, handler, "--bind", bind, *options]
    command += ["--launcher-fd", str(theirs.fileno()), "--launcher-pid", str(os.getpid())]
    with (
        ours,
        theirs,
        tempfile.NamedTemporaryFile() as stderr,
        running(
            command,
            pass_fds=[theirs.fileno()],
            stdin=subprocess.PIPE,
            stderr=stderr,
            start_new_session=leads_group,
        ) as process,
    ):
        theirs.close()
        try:
            yield Worker(process, ours, Path(stderr.name))
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def link(endpoint: str) -> Iterator[zmq.SyncSocket]:
    context: zmq.SyncContext = zmq.Context()
    try:
        req = context.socket(zmq.REQ)
        req.setsockopt(zmq.RCVTIMEO, int(PATIENCE_S * 1000))
        req.connect(endpoint)
        yield req
    finally:
        context.destroy(linger=0)


@contextlib.contextmanager
def serving(handler: str, *options: str) -> Iterator[tuple[Worker, zmq.SyncSocket]]:
    """A worker that is ready, and a link to it."""
    with started(handler, *options) as worker:
        ready = worker.event()
        assert ready["event"] == "ready", ready
        with link(ready["endpoint"]) as req:
            yield worker, req


def send(req: zmq.SyncSocket, request: Any) -> None:
    req.send_multipart(worker_messages.encode_task(Task(msgpack.packb(request), "r1", 2, 5.0)))


def without_traceback(reply: WorkerReply) -> WorkerReply:
    """The reply without the class and the traceback of an exception, to compare it as a whole."""
    if type(reply) is not HandlerRaised:
        return reply
    return WorkerReply(reply.outcome, reply.status, reply.value, reply.error)


def receive(req: zmq.SyncSocket) -> WorkerReply:
    """The worker's reply, read as the balancer reads that of a stranger."""
    reply = decode_worker_reply(req.recv_multipart(), 64 * 1024 * 1024, is_trusted=False)
    return without_traceback(reply)


def ask(req: zmq.SyncSocket, request: Any) -> WorkerReply:
    send(req, request)
    return receive(req)


def wait_until_gone(pid: int) -> None:
    wait_until(lambda: not is_alive(pid), what=f"the end of process {pid}")


def wait_for_log(worker: Worker, text: str) -> None:
    wait_until(lambda: text in worker.log(), what=f"{text!r} in the worker's log")


def wait_until_asleep(pid: int) -> None:
    """Wait until the main thread sleeps for a while without waking. One that spins never does."""
    process = psutil.Process(pid)

    def is_asleep() -> bool:
        was_sleeping, waits = is_sleeping(pid), process.num_ctx_switches().voluntary
        time.sleep(0.02)
        return was_sleeping and is_sleeping(pid) and process.num_ctx_switches().voluntary == waits

    wait_until(is_asleep, what=f"process {pid} sleeps")


def wait_until_spinning(pid: int) -> None:
    """Wait until the process has used more processor time than an ordinary request takes."""

    def cpu_s() -> float:
        times = psutil.Process(pid).cpu_times()
        return times.user + times.system

    before_s = cpu_s()
    wait_until(lambda: cpu_s() >= before_s + 0.1, what=f"process {pid} spins")
