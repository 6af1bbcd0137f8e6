"""The heartbeat by which the balancer detects a frozen worker or a vanished host.

libzmq sends a PING of ZeroMQ's protocol on the connection to each worker that supports it. In the
worker, libzmq's I/O thread answers it, not the handler. So a handler that is stuck in a loop still
passes the heartbeat, and only the timeout of its request detects it. A connection that stays silent
for too long counts as lost.

A worker of the launcher gets no heartbeat where the launcher can see that a process is frozen, as
on Linux. The answer to a PING waits behind a large result, so a worker that sends slowly would
count as lost.

If the balancer gives up a busy remote worker, the work that the worker has done so far is wasted.
So the longer the time limit of its current request, the longer such a worker may be silent.
"""

import zmq

from balancer.protocol.net import tcp_liveness
from balancer.protocol.wire.zmtp.worker_handshake import Capabilities

HEARTBEAT_IVL_MS = 500
HEARTBEAT_TIMEOUT_MS = 1500
SILENCE_MAX_S = (HEARTBEAT_IVL_MS + HEARTBEAT_TIMEOUT_MS) / 1000
"""How long a worker may be silent before it counts as lost. Only a busy remote worker may get more
time, up to BUSY_SILENCE_MAX_S."""
BUSY_SILENCE_MAX_S = 60.0
MISSED_AFTER_S = 2 * HEARTBEAT_IVL_MS / 1000
"""A worker that has been silent for this long has missed a heartbeat."""


def allowed_silence_s(scale_s: float) -> float:
    """Return how long a remote worker may be silent before it counts as lost.

    ``scale_s`` is the time limit of the worker's current work, or 0 if it is idle
    (``router/core/outcomes/silence.py``). The result is a fifth of that, but at least SILENCE_MAX_S
    and at most BUSY_SILENCE_MAX_S.
    """
    return max(SILENCE_MAX_S, min(scale_s / 5, BUSY_SILENCE_MAX_S))


def enable(socket: zmq.Socket[bytes], address: str, capabilities: Capabilities) -> None:
    """Switch on ZeroMQ's heartbeat for a worker's socket, if that worker supports it."""
    if capabilities.answers_heartbeats:
        socket.heartbeat_ivl = HEARTBEAT_IVL_MS
        by_bytes = counts_bytes(address, capabilities)
        socket.heartbeat_timeout = (
            tcp_liveness.FRAME_TIMEOUT_MS if by_bytes else HEARTBEAT_TIMEOUT_MS
        )


def counts_bytes(address: str, capabilities: Capabilities) -> bool:
    """Return True if the balancer watches the kernel's byte counters of the TCP connection to this
    worker, to detect that it has gone silent. libzmq's own heartbeat timeout would only report a
    disconnect, so a vanished host would look like a worker that has crashed."""
    is_tcp = address.startswith("tcp://")
    return is_tcp and capabilities.answers_heartbeats and tcp_liveness.has_counters()
