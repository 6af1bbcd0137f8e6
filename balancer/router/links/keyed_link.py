"""Connect to a remote worker with encryption, and disconnect if the key is removed.

If a link's secret is removed from the key file, its next request is not sent but counts as
undelivered, and the link ends.

Such a link also carries orders for the worker's supervisor. The REQ socket allows only one
unanswered message, so orders and requests take turns.
"""

from collections.abc import Sequence
from time import monotonic
from typing import Any

import zmq

from balancer.protocol.net.keys.key_file import KeyFileError, read_secrets
from balancer.protocol.net.zmq_socket import Part
from balancer.protocol.wire import supervisor_messages
from balancer.protocol.wire.supervisor_messages import STOPPING_REPLY, Order
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_messages import KEY_REMOVED_REPLY
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.links.link import Link
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.worker_socket import Target

KEY_CHECK_S = 0.25


class KeySettings:
    """The secrets of the key file, shared by all encrypted connections to workers."""

    def __init__(self, path: str) -> None:
        self.problem = ""
        """Why the latest failed read of the key file has failed. It is shown if the file has never
        been read, so that there is no secret to connect with."""
        self._path = path
        self._secrets: tuple[bytes, ...] = ()
        self._read_again_at = 0.0

    def read_secrets(self) -> tuple[bytes, ...]:
        """Read the key file and return its secrets. If it cannot be read, return the secrets of the
        last successful read. The result is empty if there has been none: the balancer must be able
        to restart while the file is missing."""
        self._read_again_at = monotonic() + KEY_CHECK_S
        try:
            self._secrets = read_secrets(self._path)
        except KeyFileError as error:
            self.problem = str(error)
        return self._secrets

    def has(self, secret: bytes | None) -> bool:
        """Return True if the key file has this secret. The file is read at most four times a
        second."""
        is_recent = monotonic() < self._read_again_at
        return secret in (self._secrets if is_recent else self.read_secrets())


class KeyedLink(Link):
    """A connection to a remote worker, encrypted with one secret of the key file. Once that secret
    is removed, the link ends instead of sending another request."""

    def __init__(
        self, context: zmq.SyncContext, target: Target, max_body_bytes: int, settings: KeySettings
    ) -> None:
        super().__init__(context, target, max_body_bytes)
        self._settings = settings
        self._order: Order | None = None
        """An order for the supervisor that is not sent yet, because the worker must first answer
        the previous message."""
        self._is_ordering = False
        """True while an order has been sent and the worker has not answered it."""
        self._waiting_message: tuple[Sequence[Any], int] | None = None
        """A message that is held back until the worker has answered an order: its frames, and the
        number of requests in it. None if there is no such message."""

    def send_order(self, order: Order) -> None:
        self._order = order
        self._send_waiting_order()

    def _send_waiting_order(self) -> None:
        if self._order is not None and not self._expected_replies:
            self._is_ordering = super().send(supervisor_messages.encode(self._order))
            self._order, self.is_used = None, False
            # The message in flight is an order, not a request. If the link is lost now, the core
            # must learn that no request has reached the worker, so that it does not count one as
            # possibly run.
            self._was_undelivered = True

    def send(self, frames: Sequence[Any], requests: int = 1) -> bool:
        self._send_waiting_order()
        self.is_used = True
        if not self._is_ordering:
            return super().send(frames, requests)
        self._waiting_message = frames, requests
        return self.loss_cause is None

    def _on_answer(self, frames: Sequence[Part]) -> None:
        """Store the worker's answer to an order, and send the message that has waited for it."""
        self._take_answer(frames)
        self._is_ordering = False
        self._expected_replies = 0
        message, self._waiting_message = self._waiting_message, None
        if message is None:
            self._send_waiting_order()
        elif not super().send(*message):
            self._lose(LossCause.ALREADY_DISCONNECTED)

    def send_request(self, attempt: act.Forward, task: Task) -> bool:
        self._check_key()
        return super().send_request(attempt, task)

    def send_batch(self, tasks: Sequence[Task]) -> bool:
        self._check_key()
        return super().send_batch(tasks)

    def _check_key(self) -> None:
        if not self._settings.has(self.target.secret):
            self._lose(LossCause.KEY_REMOVED)

    def _to_event(self, frames: Sequence[Part]) -> ev.Event | None:
        if frames in (KEY_REMOVED_REPLY, STOPPING_REPLY):
            self._expected_replies = 0
            self._was_undelivered = True
            self._lose(LossCause.STOPPED if frames == STOPPING_REPLY else LossCause.KEY_REMOVED)
        elif self._is_ordering:
            self._on_answer(frames)
        else:
            return super()._to_event(frames)
        return None
