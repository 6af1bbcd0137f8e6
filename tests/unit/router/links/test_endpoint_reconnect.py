"""The balancer reconnects to a worker that the launcher does not start."""

from itertools import count, pairwise
from pathlib import Path

import pytest

from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire import worker_messages
from balancer.router.core.events import WorkerConnected, WorkerLost, WorkerReady
from tests.support.fakes.worker_peers import Peer
from tests.support.ports import free_address
from tests.support.waiting import wait_until
from tests.unit.router.transport_loop import Clock, Loop


@pytest.mark.slow
def test_an_endpoint_is_dialed_again_with_a_new_number_each_time(loop: Loop) -> None:
    worker = Peer(free_address())
    loop.transport.links.endpoints.add("static-1", worker.address, probe=False)
    numbers = count(1)
    for _ in range(3):
        current = _wait_for(loop, WorkerReady)
        assert current.incarnation >= next(numbers)
        loop.transport.links.endpoints.on_ready(current)
        worker.close()
        lost = loop.next()
        assert isinstance(lost, WorkerLost)
        assert lost.worker == current
        worker = Peer(worker.address)
    _wait_for(loop, WorkerReady)
    worker.close()


def _wait_for(loop: Loop, kind: type[WorkerConnected | WorkerReady]) -> WorkerId:
    """Skip failed dials until one succeeds."""
    event = wait_until(lambda: isinstance(event := loop.next(), kind) and event, what=kind.__name__)
    assert event.worker.slot == "static-1"
    return event.worker


def test_an_endpoint_that_stays_away_is_dialed_less_and_less_often(
    loop: Loop, clock: Clock, tmp_path: Path
) -> None:
    loop.transport.links.endpoints.add("static-1", f"ipc://{tmp_path}/none", probe=False)
    lost_at = []
    for number in range(1, 6):
        lost = WorkerLost(WorkerId("static-1", number), "no process listens at its address")
        assert wait_until(clock.poll, what="a failed dial") == [lost]
        lost_at.append(clock.now)
    pauses_s = [b - a for a, b in pairwise(lost_at)]
    assert pauses_s[3] > 3 * pauses_s[0]


def test_a_probe_that_is_not_answered_keeps_the_endpoint_out(loop: Loop, worker: Peer) -> None:
    loop.transport.links.endpoints.add("static-1", worker.address, probe=True)
    connected = _wait_for(loop, WorkerConnected)
    loop.assert_idle()
    assert worker.receive() == worker_messages.PING
    worker.reply(b"pong")
    assert loop.next() == WorkerReady(connected)
