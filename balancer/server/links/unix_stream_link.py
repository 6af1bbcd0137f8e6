"""Connect to a worker that the launcher started, over a Unix socket as well as over ZeroMQ.

In this file, *the stream* is that Unix socket. It carries every message below LARGE_BYTES, and the
reply to it. The stream costs less processor time than ZeroMQ, and it tells whether a worker that
has died had read its request. Larger messages go over the ZeroMQ socket of the base class.
"""

from collections.abc import Sequence
from typing import Any

import zmq

from balancer.core.events import ANSWER, Event, Forward, ReplyArrived, WorkerReply
from balancer.net.unix_stream import Stream, connect
from balancer.net.zmq_socket import has_message
from balancer.server.links.link import Link
from balancer.server.links.loss_causes import LossCause
from balancer.server.links.worker_socket import Target
from balancer.wire.binary_task import pack_message
from balancer.wire.encoding import LARGE_BYTES
from balancer.wire.task import Task
from balancer.wire.unix_stream_frames import frame_of

STREAMED_BYTES_MAX = LARGE_BYTES - 4096
"""A payload below this size fits into a message on the stream, together with its header."""


class StreamLink(Link):
    """A connection to a local worker that sends small messages over a Unix socket instead of
    ZeroMQ. If that socket closes, no further request is sent."""

    def __init__(self, context: zmq.SyncContext, target: Target, max_body_bytes: int) -> None:
        """Start to connect. Raise OSError if the worker does not listen at its ``stream_path``, and
        ZMQError if no descriptors are left for the sockets."""
        stream = connect(target.stream_path, max_body_bytes)
        try:
            super().__init__(context, target, max_body_bytes)
        except BaseException:
            stream.close()
            raise
        self._stream: Stream | None = stream
        """The Unix socket to the worker. It is None if the worker has closed it while a reply was
        still expected on the ZeroMQ socket."""
        self._is_streaming = False
        """True if the latest message was sent over the Unix socket, so that its reply will arrive
        there, too."""

    def filenos(self) -> list[int]:
        descriptors = super().filenos()
        return descriptors if self._stream is None else [*descriptors, self._stream.fileno()]

    # --- requests ---------------------------------------------------------------------------------

    def streams(self, size_bytes: int) -> bool:
        """Return True if a request of this size is small enough for the Unix socket, and that
        socket is still in use."""
        return self._stream is not None and size_bytes < STREAMED_BYTES_MAX

    def send_request(self, attempt: Forward, task: Task) -> bool:
        stream, payload = self._stream, task.payload
        if (
            stream is None
            or task.declined
            or task.trace is not None
            or not isinstance(payload, bytes)
            or len(payload) >= STREAMED_BYTES_MAX
            or self._expected_replies
            or self.loss_cause is not None
        ):
            return super().send_request(attempt, task)
        self._is_streaming = True
        is_sent = stream.offer_message(pack_message(task))
        self._expected_replies = 1 if is_sent else 0  # as in _on_sent, without the cost of a call
        self._was_undelivered = not is_sent
        return is_sent

    def send(self, frames: Sequence[Any], requests: int = 1) -> bool:
        if not self._may_send():
            return False
        stream = self._stream
        self._is_streaming = stream is not None and sum(map(len, frames)) < LARGE_BYTES
        if stream is None or not self._is_streaming:
            return super().send(frames, requests)
        return self._on_sent(stream.offer(frames), requests)

    # --- replies ----------------------------------------------------------------------------------

    def read_reply(self) -> Event | None:
        stream = self._stream
        if stream is None or not self._expected_replies or not self._is_streaming:
            event = super().read_reply()
            if event is None or stream is None:
                self._check_unused_stream()
            return event
        chunk = stream.receive_chunk()
        frames: Sequence[bytes] | None = None
        if chunk is not None:
            if self._expected_replies == 1 and not stream.has_begun and not self._is_pinging:
                # This is the usual case, which skips the general decoder: a successful reply to one
                # request, in a single frame, has arrived in one piece.
                value = frame_of(chunk)
                if value and len(value) <= self._max_body_bytes and not self.refusals:
                    self._expected_replies = 0
                    self._has_asked = False
                    return ReplyArrived(self.worker, WorkerReply(ANSWER, 200, value))
            frames = stream.assemble(chunk)
        if frames is not None:
            return self._to_event(frames)
        # The ZeroMQ socket may have caused this call, because libzmq also signals its own events,
        # such as the end of the handshake. Asking the socket clears the signal, which would
        # otherwise keep waking the main loop.
        has_message(self._socket)
        if stream.has_ended:
            self._lose_stream(stream)
        return None

    def _check_unused_stream(self) -> None:
        """Detect a disconnect or unexpected data on a worker's idle Unix socket. Left unread,
        either would wake the event loop again and again."""
        stream = self._stream
        if stream is None:
            if not self._expected_replies:
                self._lose(LossCause.CLOSED)
        elif stream.receive() is not None:
            self._lose(LossCause.UNASKED_REPLY)
        elif stream.has_ended and not self._expected_replies:
            self._lose_stream(stream)

    def _lose_stream(self, stream: Stream) -> None:
        self._lose(LossCause.CLOSED)
        # If the worker has closed the socket without reading the request, the handler has certainly
        # not run. A Unix socket reports this case, and ZeroMQ does not.
        self._was_undelivered = self._was_undelivered or stream.was_unread

    def take_closed_stream(self) -> Stream | None:
        """Return the worker's Unix socket if it closed while a reply is still expected over ZeroMQ,
        else None. The caller must unregister and close it."""
        stream = self._stream
        if stream is None or not stream.has_ended or self.loss_cause is not None:
            return None
        self._stream = None
        return stream

    def close(self) -> None:
        super().close()
        if self._stream is not None:
            self._stream.close()
