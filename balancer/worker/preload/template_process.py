"""Load a handler once, then fork a worker for each request of the launcher. Linux only.

Each worker is forked by an intermediate process that ends at once. The launcher, a subreaper
(prctl(2)), then becomes its parent. So it learns of a worker's death as of any other child's, and
the workers outlive their template.
"""

import fcntl
import gc
import os
import socket
import time
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from os import fork, waitpid  # those of gevent would start its event loop, and may hang
from typing import Any, NamedTuple

from balancer.control.channel import Message, decode_message, encode_message
from balancer.process.output_records import STACK_VARIABLE
from balancer.process.parent_death import kill_group_on_hangup
from balancer.process.working_directory import WorkingDirectory
from balancer.text.number_format import plural
from balancer.worker.lifetime import handler_forks
from balancer.worker.lifetime.finalizers import remember_files
from balancer.worker.logs.exception_text import describe
from balancer.worker.preload import named_locks
from balancer.worker.preload.after_fork import NativeThreads, make_private
from balancer.worker.preload.buffers_and_finalizers import disarm_finalizers, flush_buffers
from balancer.worker.preload.fork_hazards import Leftovers
from balancer.worker.preload.fork_safe import pooled_connections
from balancer.worker.preload.import_watch import watch_import

HAZARD_CHECKS, HAZARD_CHECK_INTERVAL_S = 20, 0.05
"""A thread or a process of the import may be about to end, so the template waits for that."""


class Descriptors(NamedTuple):
    """The file descriptors that come with a request for a worker."""

    reports: int
    output: int
    output_reader: int
    """Kept open, so that a print cannot fail with a broken pipe if the launcher is killed."""
    pid: int
    """A pipe for the worker's pid."""
    stack: int = -1
    """A pipe for its stack. The launcher of an older release sends none."""


class Template:
    """A process that has loaded a handler, and knows whether workers can be forked from it."""

    def __init__(self, build: Callable[[], Any]) -> None:
        """Call ``build``, which imports the handler and creates its instance. It may raise."""
        self._leftovers, began_at = Leftovers(), time.monotonic()
        with watch_import() as self._record:
            self.built = build()
            self.load_s = time.monotonic() - began_at
            running = self._wait_for_threads_and_processes()
        self._working_directory = WorkingDirectory()
        gc.unfreeze()  # else no search finds the objects that the handler has frozen
        gc.collect()
        self._threads = NativeThreads()
        hazards = self._leftovers.hazards(self._record)
        self.hazard = running or next(hazards, "") or self._threads.problem
        """Why no worker can be forked, with the fix; empty if they can."""
        self._connections = pooled_connections()
        self._locks = named_locks.named_locks()

    def _wait_for_threads_and_processes(self) -> str:
        """Return the hazard of a thread or a process that does not end soon; else an empty text."""
        for _ in range(HAZARD_CHECKS):
            _in_child(lambda: None)  # OpenBLAS, for example, stops its threads at a fork
            named_locks.end_resource_tracker(self._record.tracked)
            if not (running := next(self._leftovers.running(), "")):
                break
            time.sleep(HAZARD_CHECK_INTERVAL_S)
            gc.collect()  # a pool that is garbage ends its threads
        return running

    @property
    def left_out(self) -> str:
        """A sentence that names the harmless things that its workers lack; empty if nothing."""
        names = sorted(thread.name for thread in self._leftovers.threads())
        parts = (
            [f"{plural(len(names), 'thread')} ({', '.join(dict.fromkeys(names))})"] if names else []
        )
        if self._connections:
            parts.append(plural(len(self._connections), "idle HTTP connection"))
        return f"workers do without {' and '.join(parts)}" if parts else ""

    def fork_workers(self, launcher: socket.socket) -> tuple[list[str], int]:
        """Answer the launcher until it stops this process. Return only in a new worker: its
        command-line arguments, and the descriptor for its reports."""
        flush_buffers()
        disarm_finalizers()
        remember_files()
        gc.freeze()  # else each worker's collector would write to all pages, and so copy them
        for message, descriptors in _messages(launcher):
            if message["op"] == "pulse":
                launcher.sendall(encode_message(message))
            elif message["op"] == "stop":
                break
            elif len(descriptors) >= len(Descriptors._fields) - 1 and _fork_orphan():
                launcher.close()
                self._become_worker(message, Descriptors(*descriptors))
                return message["arguments"], descriptors[0]
            else:
                for descriptor in descriptors:
                    os.close(descriptor)
        os._exit(0)  # exit functions of the handler are for the workers

    def _become_worker(self, message: Message, descriptors: Descriptors) -> None:
        os.setsid()
        try:
            os.write(descriptors.pid, b"%d" % os.getpid())
        except OSError:
            os._exit(0)  # the launcher no longer wants this worker
        for standard in (1, 2):
            os.dup2(descriptors.output, standard)
        os.close(descriptors.output)
        os.close(descriptors.pid)
        os.set_inheritable(descriptors.output_reader, False)
        self._working_directory.follow()
        handler_forks.is_original[0] = 1
        for name, value in message["environment"].items():
            if name in self._record.assigned_variables:
                continue
            value = self._record.default_variables.get(name) if value is None else value
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        if descriptors.stack >= 0:
            os.environ[STACK_VARIABLE] = str(descriptors.stack)
        shared = self._leftovers.descriptors().keys() - {*descriptors}
        make_private(shared, shared & self._connections)  # a library may close its own at a fork
        for lock, address in self._locks:
            named_locks.name_on_demand(lock, address)
        self._threads.follow_environment()


def serve_as_template(build: Callable[[], Any], launcher_fd: int) -> tuple[Any, list[str], int]:
    """Run the template process. Return only in a forked worker: the result of ``build``, the
    worker's command-line arguments, and the descriptor for its reports."""
    launcher = socket.socket(fileno=launcher_fd)
    launcher.set_inheritable(False)
    # If the launcher ends or sends "stop" during the import, the kernel kills what that started.
    launcher.recv(1, socket.MSG_PEEK)  # the first ping must not count
    flags = fcntl.fcntl(launcher_fd, fcntl.F_GETFL)
    kill_group_on_hangup(launcher_fd)
    try:
        template = Template(build)
        hazard = template.hazard
    except BaseException as error:  # the workers that start instead report it in full
        hazard = f"it raised {describe(error)}"
    fcntl.fcntl(launcher_fd, fcntl.F_SETFL, flags)
    if hazard:
        with suppress(Exception):  # the launcher must get the answer in any case
            named_locks.remove_lock_names()  # the tracker is killed with this process
        launcher.sendall(encode_message({"op": "unusable", "why": hazard}))
        os._exit(0)
    launcher.sendall(encode_message({"op": "loaded", "left_out": template.left_out}))
    return template.built, *template.fork_workers(launcher)


def _messages(launcher: socket.socket) -> Iterator[tuple[Message, Sequence[int]]]:
    """Yield the launcher's messages, each with the descriptors that were sent with it."""
    launcher.setblocking(True)  # the handler may have set a default timeout
    rest, descriptors = b"", list[int]()
    while True:
        data, received, _, _ = socket.recv_fds(launcher, 1 << 16, len(Descriptors._fields))
        if not data:
            return
        descriptors += received
        *lines, rest = (rest + data).split(b"\n")
        for message in filter(None, map(decode_message, lines)):
            own, descriptors = (descriptors, []) if message["op"] == "fork" else ([], descriptors)
            yield message, own


def _fork_orphan() -> bool:
    """Fork a process whose parent is the launcher. Return True in it, and False in this one."""
    is_worker = False

    def fork_and_wait_for_adoption() -> bool:
        nonlocal is_worker
        intermediate = os.getpid()
        is_worker = fork() == 0
        while is_worker and os.getppid() == intermediate:
            time.sleep(0.0005)
        return is_worker

    with suppress(OSError):  # the launcher sees that no pid comes
        _in_child(fork_and_wait_for_adoption)
    return is_worker


def _in_child(work: Callable[[], bool | None]) -> None:
    """Call ``work`` in a forked process, and wait for its end. If ``work`` returns True, the
    process in which it did so goes on."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # about threads
        if pid := fork():
            with suppress(ChildProcessError):  # the handler may ignore SIGCHLD
                waitpid(pid, 0)
            return
        with suppress(BaseException):
            if work():
                return
    os._exit(0)
