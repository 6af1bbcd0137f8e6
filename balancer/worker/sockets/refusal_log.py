"""Tell the user of a worker without a key that a peer with a key has tried to connect."""

import sys
from contextlib import suppress
from time import monotonic

import zmq

from balancer.net.admission import LogThrottle
from balancer.net.zmq_socket import Monitor

_TEXT = (
    "a peer was refused: it uses a key or PLAIN: "
    "start this worker with --key and the key file of the cluster"
)


class RefusalLog(Monitor):
    """Logs the peers that a socket refuses for their security mechanism. Call ``write`` whenever
    the descriptor is readable."""

    def __init__(self, watched: zmq.Socket[bytes]) -> None:
        super().__init__(watched.context, watched, zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL)
        self._pair.rcvhwm = 0  # a full queue would block libzmq during a long request
        self._throttle = LogThrottle()
        self.write()  # the descriptor signals only after an empty read

    def write(self) -> None:
        """Log the refusals since the last call, in at most one line a minute."""
        for _, detail in self.read():
            is_mismatch = detail == zmq.PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH
            if is_mismatch and self._throttle.allows(_TEXT, monotonic()):
                with suppress(OSError, ValueError):  # stderr may be closed
                    print(_TEXT, file=sys.stderr, flush=True)
