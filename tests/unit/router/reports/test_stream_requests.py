"""In simulated clusters with faults, the monitoring counts each stream as one request."""

from typing import Any

import pytest

from balancer.config.cluster import Config
from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    ClientId,
    Outcome,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.core.actions import Action, Answer, Continue, Forward
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import ChunkAsked, Event, RequestArrived, StreamKept
from balancer.router.reports.advice import UnreadStreams
from balancer.router.reports.monitoring import Monitoring
from balancer.router.reports.stream_requests import StreamRequests
from tests.faults.simulation.worlds.streaming import play_streaming


class Monitored(Dispatcher):
    """Checks after each event that every request is open or has ended once, with one line."""

    chunks = 0

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._monitoring = Monitoring(str, FailedRequests({}, str), find_worker=self.pools.find)
        self._monitoring.configure(Config(access_log=True))
        self._ended: list[str] = []
        self._seen: dict[int, Action] = {}
        self._chunk_ids: set[str] = set()

    def step(self, event: Event, now: float) -> list[Action]:
        actions = super().step(event, now)
        if isinstance(event, ChunkAsked):
            self._chunk_ids.add(str(event.arrival.request))
        Monitored.chunks += isinstance(event, ChunkAsked)
        self._record(now, event, actions)
        totals = self._monitoring.snapshot(self, now)["totals"]
        assert totals["answered"] + totals["clients_gone"] == len(set(self._ended))
        assert totals["requests"] == len(self._ended) + totals["open"]
        assert not {"204", "206"} & totals["by_status"].keys()
        return actions

    def expire(self, now: float) -> list[Action]:
        actions = super().expire(now)  # it calls ``step`` for each timer
        self._record(now, None, [one for one in actions if id(one) not in self._seen])
        return actions

    def _record(self, now: float, event: Event | None, actions: list[Action]) -> None:
        self._seen.update({id(one): one for one in actions})
        for message in self._monitoring.record(now, event, actions):
            assert message.fields.get("request") not in self._chunk_ids
            if " answered " in message.text or " dropped " in message.text:
                self._ended.append(message.fields["request"])


@pytest.mark.slow
def test_every_stream_is_counted_and_logged_once():
    for seed in range(25):
        assert play_streaming(seed, Monitored).error is None, seed
    assert Monitored.chunks > 25


def test_a_stream_whose_client_sends_keep_is_not_reported_as_unread() -> None:
    worker, client = WorkerId("w", 1), ClientId(1)
    streams = StreamRequests(lambda worker: worker)
    unread = UnreadStreams(streams.by_worker, str)
    chunk = WorkerReply(Outcome.ANSWER, CHUNK_STATUS, b"\1")
    first, second = (Answer(RequestId(number), worker, chunk, 1, ()) for number in (1, 2))
    asked = ChunkAsked(RequestArrived(second.request, client, 1), "s")
    streams.join(0.0, None, [first])
    streams.join(0.0, asked, [Continue(Forward(worker, second.request, 1, 1.0, 1.0)), second])
    assert not unread.check()
    streams.join(0.0, StreamKept(client, "s"), [])
    assert not unread.check()
    assert "not being read" in unread.check()[0].text
