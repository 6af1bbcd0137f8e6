"""The heartbeat by which the balancer detects a frozen worker or a vanished host.

libzmq sends a PING of ZeroMQ's protocol on the connection to each worker that supports it. In the
worker, libzmq's I/O thread answers it, not the handler. So a handler that is stuck in a loop still
passes the heartbeat, and only the timeout of its request detects it. A connection that stays silent
for too long counts as lost. If the worker is one of the launcher's own and its process is frozen,
the launcher then kills it.

The loss of a busy remote worker costs its work. So the longer that work may take, the longer the
worker may be silent.
"""

import zmq

from balancer.core.pools.pool import Worker
from balancer.core.time_limits import AttemptLimits
from balancer.net import tcp_liveness
from balancer.wire.zmtp.worker_handshake import Capabilities

HEARTBEAT_IVL_MS = 500
HEARTBEAT_TIMEOUT_MS = 1500
SILENCE_MAX_S = (HEARTBEAT_IVL_MS + HEARTBEAT_TIMEOUT_MS) / 1000
"""How long any worker may be silent."""
BUSY_SILENCE_MAX_S = 60.0
MISSED_AFTER_S = 2 * HEARTBEAT_IVL_MS / 1000
"""A worker that has been silent for this long has missed a heartbeat."""


def allowed_silence_s(worker: Worker | None) -> float:
    """Return how long a remote worker may be silent: a fifth of the longest ``try_timeout`` of its
    attempts, but from SILENCE_MAX_S to BUSY_SILENCE_MAX_S."""
    at_work = [] if worker is None else worker.at_work()
    limits_s = [_try_timeout_s(one.assignment.limits) for one in at_work if one.assignment]
    return max(SILENCE_MAX_S, min(max(limits_s, default=0.0) / 5, BUSY_SILENCE_MAX_S))


def _try_timeout_s(attempt: AttemptLimits) -> float:
    limit_s = attempt.own_try_timeout_s or attempt.configured.try_timeout_s
    return min(limit_s, attempt.task_timeout_s)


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
