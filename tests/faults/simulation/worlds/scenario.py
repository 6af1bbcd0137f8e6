"""The scenario of a seed: its limits, its pools and workers, and the faults that are switched on.

Each seed has its own subset of the faults. With all of them on at once, some would hide others.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any

from balancer.protocol.default_limits import HEDGE_P95, Limits
from balancer.protocol.pool_settings import Policy, PoolSettings, WorkerRange
from balancer.protocol.vocabulary import Batching
from tests.faults.simulation.tape import Tape, Track

ROUTES = ("img", "text", "none")
"""The routes that requests may name. No pool serves the last."""
SCALE_DOWN_AFTER_S = (1.0, 0.25, 0.5, 3.0, 30.0, 0.05)


class Behaviour(StrEnum):
    """What a worker does with one attempt."""

    QUICK = "quick"
    ERROR = "handler error"
    NEAR_TIMEOUT = "near the timeout"
    LATE = "late reply"
    SLOW = "slow"
    """The worker takes longer than the usual ``try_timeout``, and then answers."""
    EMPTY = "empty"
    NOTHING = "nothing"
    """The handler returns None, although it returns values for other requests."""
    GARBLED = "garbled"
    EXPIRED = "expired"
    DIES_BEFORE = "dies before"
    DIES_DURING = "dies during"
    DIES_AFTER = "dies after"
    HANGS = "hangs"


LASTING = (Behaviour.HANGS, Behaviour.GARBLED, Behaviour.DIES_DURING, Behaviour.LATE)
"""The behaviours that a worker may keep for ever, in a scenario whose faults last."""


class Fault(StrEnum):
    """The faults and unusual features that a scenario can switch on, besides workers'
    behaviours."""

    LATE_NOTICE = "death noticed late"
    NO_NOTICE = "death never noticed"
    LOST_TASK = "task lost in a dead link"
    LOST_REPLY = "reply lost in a dead link"
    DOUBLED_REPLY = "reply sent twice"
    MISCOUNTED = "wrong number of replies"
    FROZEN = "frozen and thawed"
    LINK_LOST = "link lost and made anew"
    SLOW_RESTART = "slow restart"
    NO_RESTART = "never restarted"
    CRASH_LOOP = "crash loop"
    STUCK_START = "stuck at start"
    READY_TWICE = "ready twice"
    SLOW_KILL = "slow kill"
    CRASH = "crash out of the blue"
    SLOT_REMOVED = "slot removed"
    SLOT_ADDED = "slot added"
    SLOT_RETIRED = "slot retired"
    SUCCESSOR = "successor started beside"
    RECONFIGURED = "limits and order changed"
    STATIC = "static worker"
    STALE_EVENT = "stale or doubled event"
    CLIENT_GONE = "client gone"
    RESENT = "request sent again"
    LARGE_BURST = "large burst"
    UNREADABLE = "unreadable"
    TOO_LARGE = "too large"
    OWN_TIMEOUT = "own timeout"
    ONCE = "once"
    NAMED = "named by its client"
    PRIORITY = "priority"
    POISON = "poison"
    DRAIN = "drain"
    PAUSE = "pause of the loop"
    SLOW_STEP = "slow step of the loop"
    KEY = "key"
    OVERLOAD = "overload"
    FAILING = "failing process"
    LOST_HOST = "lost host"
    EXCLUSIVE = "exclusive"
    DEFAULT_DEADLINE = "default deadline"
    DEFAULT_TIMES = "default deadline and limit"


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """The setting of one world. The pools are in the order in which requests ask them."""

    grid_s: float
    limits: Limits
    pools: tuple[str, ...]
    batching: Mapping[str, Batching]
    """How the workers of each pool handle a batch. Most remote workers take no batches."""
    slots: tuple[tuple[str, str], ...]
    """Slot and pool of each worker that is there from the start."""
    faults: frozenset[Fault]
    behaviours: tuple[Behaviour, ...]
    quick_share: float
    is_sorted: bool
    """True if only one pool can answer each request, and the others decline it."""
    mute_pools: frozenset[str]
    """The pools whose handlers do their work and never return a value."""
    slow_pool: str | None
    """The pool whose workers take about all the time that they are given, so that its work piles
    up."""
    is_lasting: bool
    """True if the faults do not end: some workers stay bad, and the others must do the work."""
    clients: int
    bursts: tuple[int, ...]
    """The possible sizes of a burst, which is a group of requests that arrive at the same instant.
    """
    period_s: float
    """How long requests keep coming and new faults begin."""
    batch_limit: int
    """How many events the balancer's loop takes before it looks at the clock."""
    settings: Mapping[str, PoolSettings]
    """The routes, weights and overflows of the pools that have some."""
    ranges: Mapping[str, WorkerRange] = field(default_factory=dict)
    """The range of each pool that begins with one. The number of its slots is the upper bound."""
    range_faults: frozenset[str] = frozenset()
    restarts: bool = True
    """False for a cluster with ``--no-restart``."""

    def settings_with(self, ranges: Mapping[str, WorkerRange]) -> Mapping[str, PoolSettings]:
        """Return the settings of the pools with these ranges added, as the core gets them."""
        with_range = {
            pool: replace(self.settings.get(pool, PoolSettings()), range=bounds)
            for pool, bounds in ranges.items()
        }
        return {**self.settings, **with_range}


def number_of(slot: str) -> int:
    return int(slot[1:])


LATER_FAULTS = {
    Fault.OVERLOAD: 0.06,
    Fault.FAILING: 0.05,
    Fault.LOST_HOST: 0.12,
    Fault.EXCLUSIVE: 0.15,
    Fault.DEFAULT_DEADLINE: 0.15,
    Fault.DEFAULT_TIMES: 0.06,
}
"""The probabilities of the faults that have their own random generator. Drawing them changes no
other draw, so a seed without them keeps its world."""
_RATES = dict.fromkeys([fault for fault in Fault if fault not in LATER_FAULTS], 0.3) | {
    Fault.DRAIN: 0.15,
    Fault.NO_RESTART: 0.2,
    Fault.MISCOUNTED: 0.5,
}
_BATCHING = (Batching.NONE, Batching.EACH, Batching.EACH, Batching.WHOLE, Batching.WHOLE)
_BAD = tuple(behaviour for behaviour in Behaviour if behaviour is not Behaviour.QUICK)


def draw(track: Track) -> Scenario:
    is_lasting = track.chance(0.4)
    faults = frozenset(fault for fault, rate in _RATES.items() if track.chance(rate))
    behaviours = tuple(behaviour for behaviour in _BAD if track.chance(0.4))
    pools = tuple("abc"[: track.between(1, 3)])
    slots = [(f"{pool}{number}", pool) for number in range(1, 7) for pool in pools]
    bursts = track.choice(((1,), (1, 1, 2, 4, 8)))
    scenario = Scenario(
        grid_s=track.choice((0.25, 0.25, 0.25, 0.001)),
        limits=draw_limits(track, is_lasting=is_lasting),
        pools=pools,
        batching={pool: track.choice(_BATCHING) for pool in pools},
        slots=tuple(slots[: track.between(1, 6)]),
        faults=faults - {Fault.DRAIN, Fault.POISON} if is_lasting else faults,
        behaviours=behaviours,
        quick_share=track.choice((0.9, 0.5, 0.2)),
        is_sorted=track.chance(0.4),
        mute_pools=frozenset(pool for pool in pools if track.chance(0.15)),
        slow_pool=pools[-1] if track.chance(0.15) else None,
        is_lasting=is_lasting,
        clients=track.between(1, 5),
        bursts=(*bursts, 30) if Fault.LARGE_BURST in faults else bursts,
        period_s=track.choice((2.0, 5.0, 10.0)),
        batch_limit=track.choice((1, 2, 100)),
        settings=_draw_settings(track, pools) if track.chance(0.25) else {},
    )
    scenario = replace(scenario, limits=draw_hedging(track, scenario.limits))
    return replace(scenario, settings=_draw_overflow(track, scenario))


def with_later_faults(scenario: Scenario, tape: Tape) -> Scenario:
    track = tape.track("later", is_apart=True)
    later = {fault for fault, rate in LATER_FAULTS.items() if track.chance(rate)}
    if scenario.is_lasting:  # workers that hang for ever would cost such requests their answers
        later -= {Fault.EXCLUSIVE, Fault.DEFAULT_TIMES}
    is_default = Fault.DEFAULT_DEADLINE in later
    limits = with_default_deadline(scenario.limits) if is_default else scenario.limits
    if Fault.DEFAULT_TIMES in later:
        times = {"deadline_s": 100.0, "try_timeout_s": 30.0, "has_default_limit": True}
        limits = with_default_deadline(replace(limits, **times))
    return replace(scenario, faults=scenario.faults | later, limits=limits)


def perhaps_without_restarts(scenario: Scenario, tape: Tape) -> Scenario:
    track = tape.track("restarts", is_apart=True, salt="restarts")
    if scenario.is_lasting or not track.chance(0.1):
        return scenario
    settings = {
        pool: replace(scenario.settings.get(pool, PoolSettings()), restarts=False)
        for pool in scenario.pools
    }
    return replace(scenario, settings=settings, restarts=False)


def with_default_deadline(limits: Limits) -> Limits:
    """Return limits whose deadline is longer than the 30 s that a request waits at first."""
    deadline_s = max(limits.deadline_s, 32.0)
    longest_s = max(limits.deadline_max_s, 2 * deadline_s)
    return replace(
        limits, has_default_deadline=True, deadline_s=deadline_s, deadline_max_s=longest_s
    )


def _draw_settings(track: Track, pools: tuple[str, ...]) -> dict[str, PoolSettings]:
    """Draw the routes, weights and policies. All routes fit a request equally well, so the weights
    or else the order of the pools decide."""
    has_routes, has_weights = track.chance(0.6), track.chance(0.6)
    routes, weights = ((), (ROUTES[0],), ROUTES[:2]), (None, 1, 3, 0, 2)
    settings = {
        pool: PoolSettings(
            routes=track.choice(routes) if has_routes else (),
            weight=track.choice(weights) if has_weights else None,
            policy=track.choice((Policy.RECENT, Policy.ROUND_ROBIN, Policy.FASTEST)),
        )
        for pool in pools
    }
    if not any(one.routes for one in settings.values()):
        return settings  # pools without a handler, whose workers read every route themselves
    return {pool: replace(one, handler_name="work") for pool, one in settings.items()}


def _draw_overflow(track: Track, scenario: Scenario) -> Mapping[str, PoolSettings]:
    """Draw the pools' overflows. This comes last, so that it shifts no other draw of the
    scenario."""
    if len(scenario.pools) == 1 or not track.chance(0.3):
        return scenario.settings
    return {
        pool: replace(
            scenario.settings.get(pool, PoolSettings()),
            overflow=track.choice((None, *[other for other in scenario.pools if other != pool])),
        )
        for pool in scenario.pools
    }


def draw_limits(track: Track, *, is_lasting: bool) -> Limits:
    return _draw_patience(track) if is_lasting else _draw_oddities(track)


def _draw_oddities(track: Track) -> Limits:
    """Draw limits that may be tight. Most are generous in most seeds, because a request that is
    refused on arrival tests little."""
    return Limits(
        deadline_s=track.choice((10.0, 5.0, 2.0, 1.0)),
        deadline_max_s=track.choice((12.0, 5.0)),
        try_timeout_s=track.choice((1.0, 2.0, 0.5, 0.25)),
        try_start_min_s=track.choice((0.001, 0.25)),
        queue_limit=_rarely(track, (5, 2, 1, 0), 1000),
        queue_limit_bytes=_rarely(track, (500, 100), 100_000),
        queue_timeout_s=_rarely(track, (1.0, 0.25), None),
        client_limit=_rarely(track, (3, 1), 1000),
        max_body_bytes=100,
        retry_budget=track.choice((1.0, 0.2, 0.0)),
        retry_budget_window_s=track.choice((10, 1)),
        retry_budget_per_worker=track.choice((100, 2, 0)),
        strikes=track.choice((10, 3, 2, 1)),
        revive_grace_s=track.choice((1.0, 0.25, 0.0, None, None)),
        cancel_grace_s=track.choice((1.0, 0.5, 0.25)),
        ejection_tries=track.choice((3, 1, 1000)),
        ejection_s=track.choice((1.0, 0.25, 5.0, 0.5, None)),
        ejection_max_s=track.choice((20.0, 2.0)),
        on_empty_next_pool=track.chance(0.3),
        has_default_limit=track.chance(0.5),
        sticky_wait_s=track.choice((0.0, 0.25, 1.0, None)),
        **_draw_batches(track),
    )


def _draw_patience(track: Track) -> Limits:
    """Draw generous limits, which refuse no request that could still be answered."""
    return Limits(
        deadline_s=500.0,
        deadline_max_s=1000.0,
        try_timeout_s=track.choice((1.0, 2.0)),  # more than any good reply takes
        max_body_bytes=100,
        retry_budget_per_worker=1000,
        strikes=1000,
        revive_grace_s=track.choice((1.0, 0.25, 0.0, None, None)),
        cancel_grace_s=track.choice((1.0, 0.5, 0.25)),
        ejection_tries=track.choice((3, 1, 1000)),
        ejection_s=track.choice((1.0, 0.25, 5.0, 0.5, None)),
        ejection_max_s=track.choice((20.0, 2.0)),
        on_empty_next_pool=track.chance(0.3),
        has_default_limit=track.chance(0.5),
        sticky_wait_s=track.choice((0.0, 0.25, 1.0, None)),
        **_draw_batches(track),
    )


def _draw_batches(track: Track) -> dict[str, Any]:
    return {
        "batch_max": track.choice((1, 1, 2, 3, 8)),
        "batch_budget_s": track.choice((100.0, 0.5, 0.001)),
        "batch_wait_s": track.choice((0.0, 0.0, 0.0, 0.25, 1.0)),
    }


def draw_hedging(track: Track, limits: Limits) -> Limits:
    """Switch hedging on, by chance. ``tries_per_hedge`` is often low, because the default would
    allow no hedge in a world of a few requests."""
    if not track.chance(0.3):
        return limits
    after = track.choice((0.25, 0.5, 0.01, 0.75, HEDGE_P95))
    return replace(limits, hedge_after=after, tries_per_hedge=track.choice((1, 2, 3, 10, 50)))


def _rarely[T, U](track: Track, odd: tuple[T, ...], usual: U) -> T | U:
    return track.choice(odd) if track.chance(0.2) else usual
