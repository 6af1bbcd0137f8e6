"""A worker that is killed or answers no heartbeat is lost."""

import signal
import time

import pytest

from balancer.protocol.net import tcp_liveness
from balancer.router.core.events import WorkerLost, WorkerReady
from balancer.router.links import worker_heartbeat
from balancer.router.links.worker_heartbeat import SILENCE_MAX_S
from tests.support.fakes.old_workers import old_worker, serving
from tests.support.fakes.worker_peers import peer_process
from tests.support.link_events import read_until
from tests.unit.router.links.linking import TASK, WORKER, Dial, lost, ready


@pytest.mark.slow
@pytest.mark.parametrize("is_busy", [False, True])
def test_a_killed_process_is_lost_without_a_timeout(dial: Dial, is_busy: bool) -> None:
    with peer_process() as worker:
        link = ready(dial(worker.address))
        if is_busy:
            worker.signal(signal.SIGSTOP)
            link.send(TASK)
        worker.signal(signal.SIGKILL)
        assert lost(link) == WorkerLost(WORKER, "its connection closed")


def test_the_heartbeats_allow_no_more_silence_than_the_manual_says() -> None:
    assert SILENCE_MAX_S <= 2


def test_a_worker_that_answers_no_heartbeat_is_lost(
    dial: Dial, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker_heartbeat, "HEARTBEAT_IVL_MS", 10)
    monkeypatch.setattr(worker_heartbeat, "HEARTBEAT_TIMEOUT_MS", 50)
    monkeypatch.setattr(tcp_liveness, "has_counters", lambda: False)  # as on macOS
    with serving(old_worker(3)) as address:
        began_at = time.monotonic()
        *before, last = read_until(dial(address), WorkerLost)
        assert time.monotonic() - began_at >= 0.05
    assert WorkerReady(WORKER) in before
    assert last == WorkerLost(WORKER, "its connection closed")
