"""A transport whose loop a test turns by hand."""

import select
import time
from collections.abc import Callable
from functools import partial

import msgpack
import pytest
import zmq

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import RequestId, WorkerId
from balancer.router import transport
from balancer.router.core.actions import Action, Forward
from balancer.router.core.events import Event, RequestArrived, WorkerConnected, WorkerReady
from balancer.router.links.worker_socket import Target
from balancer.router.transport import Transport
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.router.arrivals import one_by_one

WORKER, OTHER = WorkerId("w-1", 1), WorkerId("w-2", 1)


class Loop:
    """A transport, with a client, and a memory for the events that nobody has asked for yet."""

    def __init__(self, links: int = 4) -> None:
        self.once_names: list[bytes] = []
        self.is_launcher_stuck = False
        self.transport = Transport(
            Limits(), "boot", 3 * links + 64, persist_once_id=self._note_once_name
        )
        self.transport.frontend.bind("tcp://127.0.0.1:*")
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self.client = self._context.socket(zmq.DEALER)
        self.client.rcvtimeo = int(PATIENCE_S * 1000)
        self.client.connect(self.transport.frontend.address)
        self._pending: list[Event] = []

    def close(self) -> None:
        if not self.transport._context.closed:
            self.transport.close()
        self.close_client()

    def _note_once_name(self, name: bytes) -> bool:
        self.once_names.append(name)
        return not self.is_launcher_stuck

    def close_client(self) -> None:
        self.client.close(0)
        self._context.term()

    def next(self) -> Event:
        """The next event."""
        wait_until(lambda: self._pending, what="an event", step=self._sleep_until_woken)
        return self._pending.pop(0)

    def _sleep_until_woken(self) -> None:
        began_at = time.monotonic()
        self._poll(PATIENCE_S)
        assert time.monotonic() - began_at < PATIENCE_S, "nothing woke the loop"

    def _poll(self, timeout_s: float) -> None:
        self._pending += one_by_one(self.transport.poll(transport.time.monotonic() + timeout_s))

    def assert_idle(self, duration_s: float = 0.03) -> None:
        """Fail if there is an event, or if the loop spins. A slow machine makes fewer turns."""
        turns, end = 0, time.monotonic() + duration_s
        while (left_s := end - time.monotonic()) > 0:
            self._poll(left_s)
            turns += 1
        assert self._pending == []
        assert turns < 30, "something wakes the loop again and again"

    def wait_for_unread_request(self) -> None:
        assert self.transport.frontend.router.socket.poll(PATIENCE_S * 1000)
        # The poll has consumed the descriptor's signal, as a send would.
        self.transport.frontend.router._may_have_lost_signal = True

    def wait_for_unread_reply(self, worker: WorkerId = WORKER) -> None:
        _, replies = self.transport.links.open[worker].filenos()
        assert select.select([replies], [], [], PATIENCE_S)[0]

    def wait_for_unread_death(self, worker: WorkerId = WORKER) -> None:
        monitor, *_ = self.transport.links.open[worker].filenos()
        assert select.select([monitor], [], [], PATIENCE_S)[0]

    def request(self, payload: object, **header: object) -> RequestId:
        """Send a request from the client and take it in."""
        self.client.send_multipart([b"", msgpack.packb(header), msgpack.packb(payload)])
        event = self.next()
        assert isinstance(event, RequestArrived)
        return event.request

    def connect(
        self,
        address: str,
        worker: WorkerId = WORKER,
        *,
        is_ours: bool = False,
        mark_path: str = "",
    ) -> None:
        """Open a link and wait until it is ready."""
        self.transport.links.dial(
            Target(worker, address, is_ours or bool(mark_path), mark_path=mark_path)
        )
        assert [self.next(), self.next()] == [WorkerConnected(worker), WorkerReady(worker)]

    def perform(self, *actions: Action) -> None:
        self.transport.perform(actions)
        self.transport.flush()

    def forward(self, request: RequestId, worker: WorkerId = WORKER) -> None:
        """It leaves at once: nothing is flushed."""
        self.transport.perform([Forward(worker, request, 1, 2.5, 1_000.25)])


class Clock:
    """The transport's time. It stands still, except when ``poll`` skips a wait."""

    def __init__(self, loop: Loop) -> None:
        self.now = time.monotonic()
        self.waited_s = 0.0
        self._transport = loop.transport

    def monotonic(self) -> float:
        return self.now

    def poll(
        self, timeout_s: float = PATIENCE_S, *, has_no_idle_worker: bool = True
    ) -> list[Event]:
        """One turn, in which a wait for descriptors that are not ready takes no real time."""
        with pytest.MonkeyPatch.context() as patch:
            selector = self._transport.selector
            patch.setattr(selector, "run_callbacks", partial(self._skip, selector.run_callbacks))
            until = self.now + timeout_s
            events = self._transport.poll(until, has_no_idle_worker=has_no_idle_worker)
            return list(one_by_one(events))

    def _skip(self, wait: Callable[..., bool], timeout_s: float, **options: bool) -> bool:
        if wait(0, **options):
            return True
        self.now += timeout_s
        self.waited_s += timeout_s
        return False
