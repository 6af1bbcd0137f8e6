"""The thread of an ``Executor``: it sends the calls to the cluster and settles their futures."""

import contextlib
import math
import os
import select
import socket
import threading
from collections.abc import Mapping
from concurrent.futures.process import BrokenProcessPool
from time import monotonic

from balancer.client.interruptible_lock import InterruptibleLock
from balancer.embedded.balancer_connection import BalancerConnection
from balancer.embedded.call_groups import CallGroup, SentCall
from balancer.embedded.call_sender import CallSender
from balancer.embedded.executor_cluster import LONGEST_S, ExecutorCluster
from balancer.embedded.executor_errors import WorkerDied
from balancer.embedded.executor_options import ExecutorOptions
from balancer.embedded.pickled_calls import dumps_plain
from balancer.embedded.waiting_calls import WaitingCall, WaitingCalls
from balancer.embedded.worker_deaths import WorkerDeaths
from balancer.embedded.worker_starts import StartedWorker
from balancer.errors import ClusterFailed

START_POLL_S = 0.05
"""How often to look for further calls while the first worker starts."""


class ExecutorThread(threading.Thread):
    """Runs calls until it is told to stop. It does not know its Executor, so that this can be
    garbage collected while calls are open."""

    def __init__(self, options: ExecutorOptions) -> None:
        super().__init__(name="executor", daemon=True)
        self.calls = WaitingCalls()
        self._options = options
        self._cluster: ExecutorCluster | None = None
        self._start_lock = InterruptibleLock()
        self._pid = os.getpid()
        self._sender: CallSender | None = None
        self._deaths = WorkerDeaths(self.wake)
        self._has_news = self._is_asleep = False
        self._lock = InterruptibleLock()
        """Held by the thread that uses ``_sender``."""
        self._poll = select.poll()
        self._polled: list[int] | None = None
        """The descriptors of the connection that ``_poll`` watches."""
        self._wake_reader: socket.socket
        self._wake_writer: socket.socket

    # --- called by any thread ---------------------------------------------------------------------

    def submit(self, call: WaitingCall) -> None:
        """Run the call as soon as a worker is free."""
        if os.getpid() != self._pid:
            raise RuntimeError("an Executor cannot be used after a fork: create one in the child")
        if self._sender is None or not self._send_at_once(self._sender, call):
            self.calls.add(call)
            # A signal handler may submit while its thread starts the cluster.
            if self._cluster is None and not self._start_lock.is_interrupted():
                self._start_lock.run(self._start_once)
        elif not self._sender.has_work():
            return
        self.wake()

    def _send_at_once(self, sender: CallSender, call: WaitingCall) -> bool:
        """Send a small call from the thread that submits it, if a worker is idle. This saves waking
        the other thread."""
        workers = self._cluster.workers if self._cluster is not None else 0
        if self._lock.is_interrupted() or not sender.has_idle_worker(workers):
            return False
        # Code of the program could need a lock that this thread holds.
        pickled = dumps_plain((call.function, call.args, call.kwargs))
        if pickled is None:
            return False
        new, has_sent = SentCall(call.future, pickled), list[bool]()
        self._lock.try_run(lambda: has_sent.append(sender.send_at_once(new, workers)))
        return has_sent == [True]

    def _start_once(self) -> None:
        if self._cluster is not None:
            return
        try:
            self._cluster = ExecutorCluster(self._options, self._deaths)
            self.start()
        except BaseException as error:
            self.calls.fail(error)
            if self._cluster is not None:
                self._cluster.kill()
            if not isinstance(error, Exception):
                raise  # Ctrl-C
            raise BrokenProcessPool(f"the workers cannot start: {error}") from error

    def stop(self, *, cancel: bool = False) -> None:
        """End when all calls are done. With ``cancel``, calls that have not begun are
        cancelled."""
        if os.getpid() != self._pid:
            return
        self.calls.close()
        if cancel:
            sent = len(self._sender.groups) if self._sender is not None else 0
            # As many calls as there are idle workers count as begun, although they may not be sent.
            self.calls.cancel(keep=max(0, self._options.workers - sent))
        self.wake()

    def kill(self) -> None:
        """Kill the workers, whatever they do."""
        if os.getpid() != self._pid:
            return
        self.calls.close()
        self.calls.cancel(keep=0)
        self.calls.fail(WorkerDied("the Executor was interrupted"))
        if self._cluster is not None:
            self._cluster.kill()

    def wait(self) -> None:
        """Wait until all processes have ended. Return at once if this thread has the lock that they
        wait for, because a signal handler or a callback calls this."""
        if os.getpid() == self._pid and self.ident is not None and not self._lock.is_interrupted():
            self.join()

    def processes(self) -> Mapping[int, StartedWorker]:
        """Return the living workers by their process ids."""
        return self._cluster.processes() if self._cluster is not None else {}

    def wake(self) -> None:
        self._has_news = True
        if self._is_asleep:
            with contextlib.suppress(OSError):  # it is full, or the thread has just ended
                self._wake_writer.send(b"\0")

    # --- the thread itself ------------------------------------------------------------------------

    def run(self) -> None:
        assert self._cluster is not None
        try:
            while not self._cluster.wait_for_worker(START_POLL_S):
                self._cluster.grow(len(self.calls))
            self._serve(self._cluster)
            self._cluster.stop()
        # Whatever happens here, each future must end.
        except BaseException as error:
            failure = BrokenProcessPool(str(error))
            if not isinstance(error, ClusterFailed):  # its text is all that matters
                failure.__cause__ = error
            self.calls.fail(failure)
            if self._sender is not None:
                self._lock.run(self._sender.fail, failure)
            self._cluster.kill()

    def _serve(self, cluster: ExecutorCluster) -> None:
        self._wake_reader, self._wake_writer = socket.socketpair()
        self._wake_writer.setblocking(False)
        once = not self._options.retries
        connection: BalancerConnection[CallGroup]
        connection = BalancerConnection(cluster.socket_path, LONGEST_S, once=once)
        sender = CallSender(self.calls, self._options, self._deaths, cluster.directory, connection)
        self._sender = sender
        try:
            while True:
                self._has_news = False
                cluster.check()
                self._lock.run(sender.advance)
                if cluster.can_grow:
                    cluster.grow(len(self.calls) + self._lock.run(sender.count_calls))
                if self.calls.is_closed and self._lock.run(self._is_done, sender):
                    return
                self._sleep(connection, sender.next_deadline())
        finally:
            connection.close()
            self._wake_reader.close()
            self._wake_writer.close()

    def _is_done(self, sender: CallSender) -> bool:
        return not sender and self.calls.end()

    def _sleep(self, connection: BalancerConnection[CallGroup], until: float) -> None:
        """Wait for an answer, for ``wake`` or until this time."""
        pause_ms = None if until == math.inf else max(0.0, until - monotonic()) * 1000
        if (descriptors := connection.filenos()) != self._polled:
            self._poll, self._polled = select.poll(), descriptors
            for descriptor in (self._wake_reader.fileno(), *descriptors):
                self._poll.register(descriptor, select.POLLIN)
        self._is_asleep = True
        if not self._has_news:
            events = self._poll.poll(pause_ms)
            if (self._wake_reader.fileno(), select.POLLIN) in events:
                self._wake_reader.recv(4096)
        self._is_asleep = False
