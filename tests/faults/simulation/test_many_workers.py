"""Simulate 1,000 workers, some of which die, hang or lose their link."""

from collections import Counter
from dataclasses import replace
from random import Random

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import Policy, PoolSettings
from balancer.protocol.vocabulary import AttemptFailure, Batching
from balancer.router.core.actions import Answer, AttemptFailed, Forward, Refuse
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import ReplyArrived
from tests.faults.simulation.records.core_model import arrivals_of
from tests.faults.simulation.simulator import Simulation
from tests.faults.simulation.tape import Tape
from tests.faults.simulation.worlds.scenario import Behaviour, Fault, draw
from tests.faults.simulation.worlds.tasks import value_of

WORKERS = 1000
SEED = 0
FAULTS = frozenset({Fault.STATIC, Fault.ONCE, Fault.LINK_LOST, Fault.FROZEN, Fault.CRASH})
BEHAVIOURS = (Behaviour.DIES_DURING, Behaviour.HANGS, Behaviour.LATE)


class QuickCheckers:
    """The usual checkers compare all workers and requests in each step, which is too slow."""

    def __init__(self):
        self.used_slots, self.answered, self.ends, self.failures = set(), set(), {}, Counter()
        self._held = {}

    def observe(self, now, event, actions, **_):
        self.ends |= {arrival.request: 0 for arrival in arrivals_of(event)}
        if isinstance(event, ReplyArrived):
            self._held.pop(event.worker, None)
        for action in actions:
            if isinstance(action, Forward):
                assert action.worker not in self._held, f"{action} goes to a busy worker"
                self._held[action.worker] = action.request
                self.used_slots.add(action.worker.slot)
            elif isinstance(action, AttemptFailed):
                self.failures[action.why] += 1
            elif isinstance(action, Answer | Refuse):
                self.ends[action.request] += 1
            if isinstance(action, Answer):
                assert action.reply.value == value_of(action.request, action.worker)
                self.answered.add(action.request)

    def check_at_rest(self, rest):
        assert set(self.ends.values()) == {1}
        assert self.ends.keys() - self.answered <= set(rest.once)
        assert max(rest.runs_in[request, "a"] for request in rest.once) == 1
        assert rest.next_deadline is None


def test_each_of_1000_workers_gets_requests_and_each_request_ends_once():
    scenario = replace(
        draw(Tape({}).track("scenario")),  # an empty tape gives the simplest scenario
        slots=tuple((f"a{number}", "a") for number in range(1, WORKERS + 1)),
        batching={"a": Batching.NONE},
        settings={"a": PoolSettings(policy=Policy.ROUND_ROBIN)},
        limits=Limits(
            try_timeout_s=1.0,
            max_body_bytes=100,
            queue_limit=10_000,
            client_limit=10_000,
            strikes=10,
        ),
        faults=FAULTS,
        behaviours=BEHAVIOURS,
        bursts=(400,),
        clients=5,
        period_s=30.0,
        batch_limit=100,
    )
    simulation = Simulation(Tape(dice=Random(SEED)), Dispatcher, scenario)
    simulation._checkers = checkers = QuickCheckers()
    simulation.run()
    assert len(checkers.used_slots) == WORKERS
    assert len(checkers.answered) > 0.9 * len(checkers.ends) > 2 * WORKERS
    assert checkers.failures.keys() >= {AttemptFailure.DIED, AttemptFailure.TIMEOUT}
