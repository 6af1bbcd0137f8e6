"""The limits have one owner, so a reload reaches every part of the core."""

import gc
from types import FunctionType, ModuleType

from balancer.protocol.default_limits import Limits
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import Reconfigured
from balancer.router.core.pools.pool import Pool
from balancer.router.core.time_limits import AttemptLimits
from tests.support.core.story import POOL, START, Story, answer, request


def holders_of_limits(story: Story) -> list[tuple[type, float]]:
    """Search all that the core refers to. Return the type of each object that holds limits, with
    their ``deadline_s``. A dict or another container counts for the object that it belongs to."""
    found = []
    seen = set()
    pending = [(story.core, story.core)]
    while pending:
        thing, holder = pending.pop()
        if isinstance(thing, Limits):
            found.append((type(holder), thing.deadline_s))
        elif id(thing) not in seen and not isinstance(thing, type | ModuleType | FunctionType):
            seen.add(id(thing))
            is_ours = type(thing).__module__.startswith("balancer.")
            pending += [(part, thing if is_ours else holder) for part in gc.get_referents(thing)]
    return sorted(found, key=lambda pair: (pair[1], pair[0].__name__))


def test_after_a_reload_the_core_state_and_the_pools_hold_only_the_new_limits() -> None:
    story = Story("a", "b", deadline_s=10.0, hedge_after=1.0)
    story.at(START, request(1, once=True, id="x"), answer("a"))
    assert holders_of_limits(story) == [(CoreState, 10.0), (Pool, 10.0)]
    story.at(START, Reconfigured(Limits(deadline_s=20.0), (POOL,)))
    assert holders_of_limits(story) == [(CoreState, 20.0), (Pool, 20.0)]


def test_an_attempt_that_runs_during_a_reload_keeps_the_old_limits_until_it_ends() -> None:
    story = Story("a", deadline_s=10.0)
    story.at(START, request(1), request(2))
    story.at(START, Reconfigured(Limits(deadline_s=20.0), (POOL,)))
    assert holders_of_limits(story) == [(AttemptLimits, 10.0), (CoreState, 20.0), (Pool, 20.0)]
    story.at(START, answer("a"), answer("a"))
    assert holders_of_limits(story) == [(CoreState, 20.0), (Pool, 20.0)]
