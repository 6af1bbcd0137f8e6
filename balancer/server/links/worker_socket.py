"""Open the ZeroMQ REQ socket to one worker, or a DEALER if it has lanes, and set its options.

Each socket option has a measured reason. IMMEDIATE=0: with 1, libzmq drops replies that have
arrived but were not read when the worker dies. RECONNECT_IVL is an hour, because a queued task must
not reach the worker's successor. REQ_RELAXED is off, because a late reply would be taken for the
reply to the next request.
"""

from typing import NamedTuple

import zmq

from balancer.core.events import WorkerId
from balancer.net.keys.curve import protect_client
from balancer.net.zmq_socket import Monitor
from balancer.server.links import worker_heartbeat
from balancer.server.links.loss_causes import LossCause
from balancer.wire import lane_messages, size_limits
from balancer.wire.zmtp.worker_handshake import CURRENT, Capabilities

HANDSHAKE_IVL_MS = 1000
CURVE_HANDSHAKE_IVL_MS = 4500
"""Enough for a far machine, and less than the time after which a worker logs a peer."""
CONNECT_TIMEOUT_MS = 1500
"""Without it, the kernel repeats a lost SYN with pauses of up to a minute."""
_NEVER_RECONNECT_MS = 3_600_000

LOSS_CAUSES: dict[int, LossCause] = {
    zmq.EVENT_DISCONNECTED: LossCause.CLOSED,
    zmq.EVENT_CONNECT_RETRIED: LossCause.NO_LISTENER,
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL: LossCause.HANDSHAKE_FAILED,
    zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL: LossCause.NOT_ZMTP,
    zmq.EVENT_HANDSHAKE_FAILED_AUTH: LossCause.REFUSED,
}
"""The monitor has one other event, which means that the worker can get tasks."""


class Target(NamedTuple):
    """A worker that the balancer is to connect to: its id, address and connection settings."""

    worker: WorkerId
    address: str
    """Without a host name."""
    is_ours: bool = False
    """It runs our runtime on this machine: it shares our clock, and replies with valid msgpack."""
    must_ping: bool = False
    beside_older: bool = False
    stream_path: str = ""
    """The path of its Unix stream, or empty if it has none."""
    capabilities: Capabilities = CURRENT
    secret: bytes | None = None
    configured_address: str = ""
    """The address as the user gave it, perhaps with a host name."""
    kill_token: bytes = b""
    """The link's secret identity, if the worker's supervisor takes kill orders."""
    has_lanes: bool = False


def connect(
    context: zmq.SyncContext, target: Target, max_body_bytes: int
) -> tuple[zmq.Socket[bytes], Monitor]:
    """Start to connect a ZeroMQ socket to a worker. Return it with the monitor that reports its
    connects and disconnects. Raise ZMQError if no file descriptors are left."""
    address = target.address
    capabilities = target.capabilities
    request = context.socket(zmq.DEALER if target.has_lanes else zmq.REQ)
    if target.has_lanes:
        request.hwm = lane_messages.MESSAGES_MAX
    _configure(request, capabilities, max_body_bytes)
    if target.secret is not None:
        _configure_for_network(request, target.secret)
    if target.kill_token:
        request.routing_id = target.kill_token
    usable = zmq.EVENT_HANDSHAKE_SUCCEEDED if capabilities.sends_ready else zmq.EVENT_CONNECTED
    events = int(usable) | sum(LOSS_CAUSES)
    worker_heartbeat.enable(request, address, capabilities)
    if worker_heartbeat.counts_bytes(address, capabilities):
        events |= int(zmq.EVENT_CONNECTED)  # it tells the link the descriptor to watch
    try:
        monitor = Monitor(context, request, events)
    except zmq.ZMQError:
        request.close(0)
        raise
    request.ipv6 = "[" in address  # by default, libzmq finds only IPv4 addresses
    request.connect(address)
    return request, monitor


def _configure_for_network(request: zmq.Socket[bytes], secret: bytes) -> None:
    protect_client(request, secret)
    request.handshake_ivl = CURVE_HANDSHAKE_IVL_MS
    request.connect_timeout = CONNECT_TIMEOUT_MS
    # Keepalive detects the vanished host of a worker that answers no heartbeats.
    request.tcp_keepalive = 1
    request.tcp_keepalive_idle = 15
    request.tcp_keepalive_intvl = 5
    request.tcp_keepalive_cnt = 3


def _configure(request: zmq.Socket[bytes], capabilities: Capabilities, max_body_bytes: int) -> None:
    request.linger = 0
    request.immediate = 0
    request.reconnect_ivl = _NEVER_RECONNECT_MS
    request.maxmsgsize = size_limits.worker_frame_bytes_max(max_body_bytes)
    # Without READY, tasks are sent during the handshake, and their own timeout applies.
    request.handshake_ivl = HANDSHAKE_IVL_MS if capabilities.sends_ready else 0
