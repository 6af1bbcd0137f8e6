"""Log why clients were disconnected: their kind of socket cannot work here, or a frame is too
large."""

import sys
from time import monotonic

from balancer.net.admission import LogThrottle
from balancer.wire.encoding import WireError
from balancer.wire.skipped_frames import CLAIM_BYTES_MAX, FrameTooLarge


class RefusalLog:
    """Write a line to stderr, which the launcher copies into the log. Write at most one a minute
    for each cause, because the write may block."""

    def __init__(self) -> None:
        self._throttle = LogThrottle()

    def log(self, error: WireError, max_body_bytes: int) -> None:
        """Log the error that ended the connection of a client."""
        cause = FrameTooLarge.__name__
        text = (
            f"a client was disconnected because it announced {error}. A request above "
            f"max_body ({max_body_bytes} bytes) is answered with 413, but only if no frame "
            f"is above {CLAIM_BYTES_MAX} bytes. Send less at once, or split the request."
        )
        if not isinstance(error, FrameTooLarge):
            cause = str(error)
            text = f"a client was refused: {cause}"
        if self._throttle.allows(cause, monotonic()):
            print(text, file=sys.stderr, flush=True)
