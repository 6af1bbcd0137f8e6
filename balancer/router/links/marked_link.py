"""The link to a local worker, which also tells whether a dead worker had begun its request.

It reads that from the worker's begun mark (``protocol/net/begun_mark.py``). A clear mark proves
nothing while the process lives, because a frozen worker may still wake up and begin. So it counts
only if the launcher has reported the exit.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter

import zmq

from balancer.protocol.net.begun_mark import open_mark
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.task import Task
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.links.link import Link
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.worker_socket import Target

HARMLESS_BYTES = 400_000
"""A larger message counts as begun from the start, because merely receiving it may kill the worker.
If it were not blamed for that, it could kill one worker after another."""
_PAYLOAD: Callable[[Task], Blob] = attrgetter("payload")


class MarkedLink(Link):
    """A connection to a local worker that has a begun mark."""

    def __init__(self, context: zmq.SyncContext, target: Target, max_body_bytes: int) -> None:
        """Start to connect. Raise what ``open_mark`` raises, and ZMQError if no descriptors are
        left for the socket."""
        self._mark = open_mark(target.mark_path)
        try:
            super().__init__(context, target, max_body_bytes)
        except zmq.ZMQError:
            self._mark.close()
            raise

    def send_request(self, attempt: act.Forward, task: Task) -> bool:
        self._clear_mark(len(task.payload))
        return super().send_request(attempt, task)

    def send_batch(self, tasks: Sequence[Task]) -> bool:
        self._clear_mark(sum(map(len, map(_PAYLOAD, tasks))))
        return super().send_batch(tasks)

    def _clear_mark(self, size_bytes: int) -> None:
        # If the link will refuse to send, the mark is still about an earlier request.
        if not self._expected_replies and self.loss_cause is None:
            self._mark[0] = size_bytes > HARMLESS_BYTES

    def _loss_event(self, cause: LossCause) -> ev.WorkerLost:
        # While the link awaits the exit, the event is only an early report to the launcher.
        is_sure = self.exit is not None or self.may_await_exit
        lost = super()._loss_event(cause)
        is_unread = bool(self._expected_replies) and not self._mark[0] and not self._has_asked
        return replace(lost, undelivered=True) if is_sure and is_unread else lost

    def close(self) -> None:
        super().close()
        self._mark.close()
