"""Worlds in which clients cancel requests.

They are a separate kind of world, so that their draws do not change the seeds of the other kinds.
"""

from functools import partial
from random import Random

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Event, RequestCancelled
from tests.faults.simulation.checks.cancel_checks import check_stopped
from tests.faults.simulation.simulator import Result, Simulation
from tests.faults.simulation.situations.situations import names
from tests.faults.simulation.tape import Tape
from tests.faults.simulation.worlds.clients import Clients
from tests.faults.simulation.worlds.scenario import Scenario
from tests.faults.simulation.worlds.world import World

_CANCELS_MAX = 40
_RECENT = 12
"""A cancellation picks one of this many latest requests. Older ones have mostly ended."""


def play_cancelling(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world of this seed with clients that cancel requests."""
    return CancellingSimulation(Tape(dice=Random(seed)), core, ignored=set(names())).play()


def plan_cancellations(world: World, scenario: Scenario, clients: Clients) -> None:
    """Have recent requests cancelled at random times."""

    def cancel(age: int) -> None:
        world.mail.append(RequestCancelled(RequestId(max(1, clients.sent - age))))

    track = world.track("cancelling")
    for _ in track.repeat(1, _CANCELS_MAX):
        delay_s = track.duration_s(0.0, scenario.period_s + 2.0)
        world.later(delay_s, partial(cancel, track.below(_RECENT)))


class CancellingSimulation(Simulation):
    """A world in which requests are cancelled at random times, whatever their state."""

    def _prepare(self) -> None:
        super()._prepare()
        plan_cancellations(self._world, self._scenario, self._clients)

    def _step(self, event: Event | None) -> None:
        model = self._checkers._model
        is_cancelled = isinstance(event, RequestCancelled) and event.request in model.open_requests
        super()._step(event)
        if is_cancelled:
            check_stopped(model, event)
