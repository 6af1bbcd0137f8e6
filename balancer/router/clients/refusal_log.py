"""Log that the balancer drops the replies to a client, or ignores a part of its header."""

from collections.abc import Callable
from time import monotonic

from balancer.protocol.net.log_throttle import LogThrottle


class RefusalLog:
    """Logs the mistakes of clients: an unknown key in a header, or never reading the replies.

    The number of lines is limited, because anyone who can reach the port could otherwise flood the
    log.
    """

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._throttle = LogThrottle()

    def log_dropped_reply(self) -> None:
        """Log at most once a minute that a connected client gets no reply."""
        if self._throttle.allows("dropped", monotonic()):
            self._write(
                "replies to a client are dropped, because it goes on sending but does not read "
                "them: let it receive while it sends"
            )
