"""Notice when a worker has connected, and when and why its connection is lost.

Three sources tell that: the monitor of the ZeroMQ socket, the kernel's counters of a TCP
connection, and the launcher's report that the process has ended.

``Connection`` is the base class of ``Link`` (``link.py``), which has the methods ``send`` and
``read``. A remote worker's supervisor relays its connection, and sends a last *notice* on it to say
why the worker has ended.
"""

from collections.abc import Callable
from typing import Self

import zmq

from balancer.protocol.net.tcp_liveness import CHECK_INTERVAL_S, LivenessCheck
from balancer.router.links import worker_heartbeat, worker_socket
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.worker_socket import Target

_MEMORY_NOTICE = (zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL, zmq.PROTOCOL_ERROR_ZMTP_UNEXPECTED_COMMAND)
"""The monitor event which means that a remote worker was killed for using too much memory. Its
supervisor sends unencrypted bytes (``kill_order.MEMORY_NOTICE``) on the encrypted connection, and
libzmq reports them as this protocol error."""
_STOP_NOTICE = (_MEMORY_NOTICE[0], zmq.PROTOCOL_ERROR_ZMTP_MALFORMED_COMMAND_MESSAGE)
"""The monitor event which means that a remote worker has stopped normally. Its supervisor causes
this protocol error on purpose, by sending ``kill_order.STOP_NOTICE``."""


class Connection:
    """Holds the ZeroMQ socket to one worker, and tracks whether the socket is connected or lost.
    The subclass ``Link`` sends and receives the messages."""

    def __init__(self, context: zmq.SyncContext, target: Target, max_body_bytes: int) -> None:
        self.target = target
        self.worker = target.worker
        self.is_accepted = False
        """True once the ZeroMQ handshake with the worker has succeeded."""
        self._has_just_connected = False
        """True if the worker has connected, but ``read`` has not yielded WorkerConnected yet."""
        self.loss_cause: LossCause | None = None
        """Why the link is lost, or None while it can be used."""
        self._awaits_last_replies = False
        """True while libzmq may still hold replies that arrived before the link was lost."""
        self.is_over_memory = False
        """True if the worker is being killed because it has passed its memory limit."""
        self.outlives_process = False
        """True if the link is still open a moment after the launcher has reported the end of the
        process. No further reply will come, and the next ``read`` reports the loss."""
        self.counts_bytes = worker_heartbeat.counts_bytes(target.address, target.capabilities)
        """True if the link watches the kernel's byte counters of its TCP connection, to detect a
        frozen worker or a vanished host. ``watch_silence`` does that."""
        self._liveness: LivenessCheck | None = None
        self._silent_s = 0.0
        """For how long no bytes have moved, as of the latest check of ``watch_silence``."""
        self._socket, self._monitor = worker_socket.connect(context, target, max_body_bytes)

    def _lose(self, cause: LossCause) -> None:
        """Mark the link as lost, which ``read`` will report. Only the first cause is kept."""
        self.loss_cause = self.loss_cause or cause

    def watch(self) -> None:
        """Read from the socket's monitor whether the worker has connected or disconnected, and
        record that. ``send`` then refuses to send to a dead worker, and the next ``read`` yields
        the events."""
        for event, value in self._monitor.read():
            if event == zmq.EVENT_CONNECTED and self.counts_bytes:
                self._liveness = LivenessCheck(value, CHECK_INTERVAL_S)
            else:
                if (event, value) == _MEMORY_NOTICE and self.is_accepted and self.target.secret:
                    self.is_over_memory = True
                if (event, value) == _STOP_NOTICE and self.is_accepted and self.target.secret:
                    self._lose(LossCause.STOPPED)
                self._on_monitor_event(event)
                self._track_last_replies(event)

    def _track_last_replies(self, event: int) -> None:
        """After a supervisor's notice, delay the report of the loss until the worker's last replies
        can be read.

        libzmq's I/O thread first reports the notice (as a protocol error) and the disconnect. Only
        then does it pass on the replies that it has read together with the notice, and no event
        tells when. To get such an event, this method connects the socket to an address that must
        fail. The balancer has only one I/O thread, so that failure is reported after the replies
        were passed on.
        """
        if event == zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL and self.is_accepted:
            self._awaits_last_replies = True
            self._socket.connect("ipc:///dev/null")
        elif event == zmq.EVENT_CONNECT_RETRIED:
            self._awaits_last_replies = False

    @property
    def has_missed_heartbeat(self) -> bool:
        return self._silent_s >= worker_heartbeat.MISSED_AFTER_S

    def watch_silence(
        self,
        after: Callable[[float, Callable[[], None]], None],
        on_lost: Callable[[Self], None],
        allowed_s: Callable[[float], float],
    ) -> None:
        """Check every CHECK_INTERVAL_S that bytes still move on the worker's TCP connection. Each
        check calls ``allowed_s`` with the time for which no bytes have moved, and gets back the
        longest silence that is allowed. Once that is reached, mark the link as lost and call
        ``on_lost``. ``after`` schedules a delayed call."""
        if self._socket.closed or self.loss_cause is not None:
            return
        if self._liveness is not None:
            self._silent_s = self._silent_s + CHECK_INTERVAL_S if self._liveness.check() else 0.0
        if self._silent_s >= allowed_s(self._silent_s):
            is_in_handshake = self.target.secret is not None and not self.is_accepted
            self._lose(LossCause.NO_HANDSHAKE if is_in_handshake else LossCause.SILENT)
            on_lost(self)
        else:
            after(CHECK_INTERVAL_S, lambda: self.watch_silence(after, on_lost, allowed_s))

    def _on_monitor_event(self, event: int) -> None:
        """Record what a monitor event means: either the link is lost, or it has connected."""
        self.is_accepted = self.is_accepted or event == zmq.EVENT_HANDSHAKE_SUCCEEDED
        is_refused = self.target.secret is not None and not self.is_accepted
        if is_refused and event != zmq.EVENT_CONNECT_RETRIED:
            is_key = event == zmq.EVENT_HANDSHAKE_FAILED_AUTH
            self._lose(LossCause.WRONG_KEY if is_key else LossCause.NO_HANDSHAKE)
        elif event in worker_socket.LOSS_CAUSES:
            self._lose(worker_socket.LOSS_CAUSES[event])
        else:
            self._has_just_connected = True

    def close(self) -> None:
        self._monitor.close()
        self._socket.close(0)
