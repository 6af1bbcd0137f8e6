"""Log the mistakes of clients that can cost them replies."""

from collections.abc import Callable
from time import monotonic

from balancer.protocol.net.log_throttle import LogThrottle


class RefusalLog:
    """Logs the mistakes of clients: setting an identity, or never reading the replies.

    The number of lines is limited, because anyone who can reach the port could otherwise flood the
    log.
    """

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._throttle = LogThrottle()
        self._has_logged_identity = False

    def log_identity(self) -> None:
        """Log once that a client has chosen its routing id."""
        if not self._has_logged_identity:
            self._has_logged_identity = True
            self._write(
                "a client has set an identity (ZMQ_IDENTITY) on its socket: a socket whose "
                "identity is in use, or was a moment ago, may never get an answer, or may "
                "disconnect the other socket, so set none"
            )

    def log_dropped_reply(self) -> None:
        """Log at most once a minute that a connected client gets no reply."""
        if self._throttle.allows("dropped", monotonic()):
            self._write(
                "replies to a client are dropped, because it goes on sending but does not read "
                "them: let it receive while it sends"
            )
