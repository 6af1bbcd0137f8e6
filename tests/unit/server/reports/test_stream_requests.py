"""In simulated clusters with faults, the monitoring counts each stream as one request."""

from typing import Any

import pytest

from balancer.config.cluster import Config
from balancer.core.actions import Action
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import ChunkAsked, Event
from balancer.server.reports.monitoring import Monitoring
from tests.faults.simulation.worlds.streaming import play_streaming


class Monitored(Dispatcher):
    """Checks after each event that every request is open or has ended once, with one line."""

    chunks = 0

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._monitoring = Monitoring(str, find_worker=self.pools.find)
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
