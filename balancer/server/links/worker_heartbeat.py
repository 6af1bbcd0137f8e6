"""The heartbeat by which the balancer detects a frozen worker or a vanished host.

libzmq sends a ZMTP PING on each link, and its I/O thread in the worker answers. A handler in a busy
loop therefore passes the heartbeat, and only a timeout detects it. A link that is silent for too
long is lost. The launcher then kills the worker if it is frozen.
"""

import zmq

from balancer.net import tcp_liveness
from balancer.wire.zmtp.worker_handshake import Capabilities

HEARTBEAT_IVL_MS = 500
HEARTBEAT_TIMEOUT_MS = 1500
SILENCE_MAX_S = (HEARTBEAT_IVL_MS + HEARTBEAT_TIMEOUT_MS) / 1000


def enable(request: zmq.Socket[bytes], address: str, capabilities: Capabilities) -> None:
    """Switch on ZeroMQ's heartbeat for a worker's socket, if that worker supports it."""
    if capabilities.answers_heartbeats:
        request.heartbeat_ivl = HEARTBEAT_IVL_MS
        by_bytes = counts_bytes(address, capabilities)
        request.heartbeat_timeout = (
            tcp_liveness.FRAME_TIMEOUT_MS if by_bytes else HEARTBEAT_TIMEOUT_MS
        )


def counts_bytes(address: str, capabilities: Capabilities) -> bool:
    """Return True if a vanished host at this worker address is detected by TCP's byte counters.
    libzmq's own timeout does not tell a lost host from a worker that has crashed."""
    is_tcp = address.startswith("tcp://")
    return is_tcp and capabilities.answers_heartbeats and tcp_liveness.has_counters()
