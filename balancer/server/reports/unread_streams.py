"""Warn of streams that delay a stop because their clients have stopped reading them."""

from collections.abc import Callable, Mapping

from balancer.core.events import RequestId, WorkerId
from balancer.server.reports.log_messages import LogMessage
from balancer.server.reports.stream_requests import OpenStream

UNREAD_AFTER_S = 2.0
NAMED_MAX = 5


class UnreadStreams:
    """Finds the streams for which no client has asked between two checks, and names each once."""

    def __init__(
        self, streams: Mapping[WorkerId, OpenStream], request_name: Callable[[RequestId], str]
    ) -> None:
        self._streams = streams
        self._request_name = request_name
        self._waiting: set[RequestId] = set()
        """The latest request of each stream that waited for its client at the last check."""
        self._reported: set[OpenStream] = set()

    def check(self) -> list[LogMessage]:
        """Return a warning if further streams are unread. Call this every UNREAD_AFTER_S."""
        waiting = [s for s in self._streams.values() if s.awaits_client and s not in self._reported]
        unread = [stream for stream in waiting if stream.latest in self._waiting]
        self._waiting = {stream.latest for stream in waiting}
        self._reported.update(unread)
        if not unread:
            return []
        names = ", ".join(
            f"request {self._request_name(stream.first.request)} in {stream.first.worker.slot}"
            for stream in unread[:NAMED_MAX]
        )
        if len(unread) > NAMED_MAX:
            names += f" and {len(unread) - NAMED_MAX} more"
        text = (
            f"the stop waits, at most until drain_timeout, for an open stream that is not being "
            f"read ({names}): read each stream to its end, or close() it, before the stop"
        )
        return [LogMessage("warning", text, {})]
