"""In each simulated world, the trace of a request has exactly the attempts that were sent."""

from collections import Counter, defaultdict

import pytest

from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.core.actions import Answer, Forget, Forward, ForwardBatch, Hedge, Refuse
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.reports.monitoring import Monitoring
from tests.faults.simulation.worlds.streaming import play_streaming
from tests.faults.simulation.worlds.worlds import play

SEEN = Counter()
"""How often each state of a request was seen with each end of an attempt."""


def forwards_in(action):
    match action:
        case Forward():
            return [action]
        case Hedge():
            return [action.forward]
    return action.forwards if isinstance(action, ForwardBatch) else []


class TracedCore(Dispatcher):
    """A core that is monitored as in the balancer's loop. After each step, it compares the trace of
    each stream, and of each request that was sent or has ended, with what the workers were sent."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._monitoring = Monitoring(
            "{:09}".format, FailedRequests({}, str), find_worker=self.pools.find
        )
        self._sent = defaultdict(set)

    def step(self, event, now):
        return self._check(now, event, super().step(event, now))

    def expire(self, now):
        return self._check(now, None, super().expire(now))

    def _check(self, now, event, actions):
        changed = {stream.first.request for stream in self._monitoring._open_streams.values()}
        self._monitoring.record(now, event, actions)
        changed |= {one.request for one in actions if isinstance(one, Answer | Refuse | Forget)}
        for forward in (forward for action in actions for forward in forwards_in(action)):
            self._sent[forward.request].add((forward.attempt, forward.worker.slot))
            changed.add(forward.request)
        # A resent call may take over a run, which is then its first attempt without being sent.
        for resent in (one for one in self.requests() if one.arrival.resent and one.runs.workers):
            self._sent[resent.id].add((1, resent.runs.workers[0].slot))
            changed.add(resent.id)
        for request in changed & self._sent.keys():
            [trace] = self._monitoring.trace(self, {"request": f"{request:09}"}, now, now)
            listed = {(one["attempt"], one["worker"]) for one in trace["tries"]}
            assert listed == self._sent[request], trace
            SEEN.update((trace["state"], one["ended"]) for one in trace["tries"])
        return actions


@pytest.mark.parametrize("play_world", [play, play_streaming])
def test_a_trace_has_each_attempt_with_its_worker_and_number(play_world):
    SEEN.clear()
    for seed in range(60):
        if (error := play_world(seed, TracedCore).error) is not None:
            raise AssertionError(f"seed {seed}") from error
    assert all(SEEN[state, "running"] for state in ("open", "answered", "gone"))
