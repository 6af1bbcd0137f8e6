"""The ROUTER sockets of a worker with ``--concurrency``, unencrypted or encrypted (``--key``)."""

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from select import POLLIN
from time import monotonic

import zmq

from balancer.protocol.wire import lane_messages
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.worker_messages import CLEANUP_TIMEOUT_S
from balancer.worker.lanes.lane import Lane
from balancer.worker.lifetime.balancer_orders import BalancerOrders
from balancer.worker.lifetime.remote_supervisor_files import SharedRequest
from balancer.worker.lifetime.stop_signal import StopSignal
from balancer.worker.sockets.keyed_inbox import HANG_GRACE_S
from balancer.worker.sockets.keyed_sockets import (
    REMOVED_KEY_GRACE_S,
    REMOVED_KEY_STREAM_GRACE_S,
    KeyedSockets,
)
from balancer.worker.sockets.polls import DescriptorSet
from balancer.worker.sockets.rep_socket import RouterSocket

Message = tuple[RouterSocket, tuple[bytes, ...], Sequence[Blob]]
"""A received message: the socket that it came on, the envelope for its reply, and its frames."""


class LaneSockets:
    """The sockets of a worker with lanes. ``fileno`` is a single descriptor for the event loop,
    which is readable when the state of any socket has changed, as by a new message, or a signal has
    arrived."""

    has_supervisor = False

    def __init__(self, stop: StopSignal) -> None:
        self._descriptors = DescriptorSet()
        self._callbacks: dict[int, Callable[[], object]] = {}
        self._routers: Iterable[RouterSocket] = ()
        self._receive: Callable[[RouterSocket], list[Blob] | None] = RouterSocket.receive
        self._on_readable(stop.fileno(), stop.clear)

    def bind(self, context: zmq.SyncContext, address: str, max_body_bytes: int) -> str:
        """Listen without a key, and return the bound address. Raise ZMQError if that fails."""
        router = RouterSocket(context, address, max_body_bytes, _announce_lanes)
        self._routers = (router,)
        self._descriptors.register(router, POLLIN)
        return router.endpoint

    def _on_readable(self, descriptor: int, callback: Callable[[], object]) -> None:
        self._descriptors.register(descriptor, POLLIN)
        self._callbacks[descriptor] = callback

    def fileno(self) -> int:
        return self._descriptors.fileno()

    def handle_events(self) -> None:
        """Handle the events other than messages that make ``fileno`` readable: signals, and
        requests to authenticate a peer by its key."""
        for descriptor, _ in self._descriptors.poll(0):
            if descriptor in self._callbacks:
                self._callbacks[descriptor]()

    def receive(self) -> Message | None:
        """Return the next message, or None if there is none. ZeroMQ's descriptors signal only
        changes, so after each wake-up and after each send, call this until it returns None."""
        for router in self._routers:
            if (frames := self._receive(router)) is not None:
                return router, router.envelope, frames
        return None

    def has_removed_key(self, router: RouterSocket) -> bool:
        return False

    def set_balancer(self, identity: bytes) -> None:
        """Record that the peer with this identity is the current balancer. Only a worker with a key
        needs to know."""

    def watch(self, lanes: Collection[Lane]) -> None:
        """Do the periodic work for the open ``lanes``. The event loop calls this at intervals. A
        worker without a key has nothing to do."""

    def close(self) -> None:
        for router in self._routers:
            router.close()


class KeyedLaneSockets(LaneSockets):
    """The encrypted sockets of a worker with lanes and ``--key``. They also keep a deadline up to
    date, after which the worker's supervisor ends it as hung."""

    has_supervisor = True

    def __init__(
        self, context: zmq.SyncContext, directory: str, max_body_bytes: int, stop: StopSignal
    ) -> None:
        super().__init__(stop)
        self._keyed = KeyedSockets(
            context, directory, max_body_bytes, self._descriptors, _raise_high_water_mark
        )
        self._routers = self._keyed.by_secret.values()
        self._receive = self._keyed.receive
        self._stop = stop
        self._shared = SharedRequest(directory)

    def listen(self, key_path: str, orders: BalancerOrders) -> None:
        """Check that encryption works and bind. Raise KeyFileError, Unprotected or ZMQError."""
        self._keyed.listen(key_path, orders)
        self._on_readable(self._keyed.authenticator.fileno(), self._keyed.authenticator.answer)

    def has_removed_key(self, router: RouterSocket) -> bool:
        return self._keyed.has_removed_key(router)

    def set_balancer(self, identity: bytes) -> None:
        # From now on, the supervisor follows the kill orders of this balancer.
        self._shared.sender = identity

    def watch(self, lanes: Collection[Lane]) -> None:
        """Apply changes of the key file, and move the supervisor's deadline forward.

        The supervisor ends the worker at that deadline, even without a kill order from a balancer.
        That happens if the event loop is blocked, so that this method is no longer called, or if a
        request of an earlier balancer hangs in a thread.
        """
        self._keyed.apply_key_file(REMOVED_KEY_STREAM_GRACE_S if lanes else REMOVED_KEY_GRACE_S)
        abandoned = [lane.ends_at for lane in lanes if lane.is_abandoned]
        ends_at = max([lane.ends_at for lane in lanes if lane.ends_at < math.inf], default=0.0)
        if not abandoned:
            ends_at = max(ends_at, monotonic() + CLEANUP_TIMEOUT_S)
        self._shared.deadline = max([ends_at, *abandoned]) + 2 * HANG_GRACE_S

    def close(self) -> None:
        self._shared.clear()
        if self._stop.is_given:
            self._keyed.refuse_last_requests()
        self._keyed.close()
        self._shared.close()


def _raise_high_water_mark(socket: zmq.Socket[bytes]) -> None:
    # Raise the high-water mark, because a ROUTER socket silently drops replies beyond it.
    socket.hwm = lane_messages.MESSAGES_MAX


def _announce_lanes(socket: zmq.Socket[bytes]) -> None:
    _raise_high_water_mark(socket)
    socket.routing_id = lane_messages.IDENTITY
