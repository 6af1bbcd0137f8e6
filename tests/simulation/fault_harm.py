"""Three checks that slow and bad requests do no harm to the others. Each plays the load of a seed,
and returns the requests that were harmed."""

from dataclasses import replace
from random import Random

from balancer.core.dispatcher import Dispatcher
from tests.core.faulty_traffic import Call, FaultyTraffic, Kind, Setup
from tests.core.traffic import arrivals


def lost_to_memory(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Whatever jobs a pool has seen, a request whose worker hangs reaches an idle one in time, if
    it would in a new pool. In time means with half of what the longest job leaves of its time."""
    dice = Random(f"memory {seed}")
    setup = Setup(dice.choice((2, 4, 8)), dice.choice((1, 1, 4)), dice.random() < 0.5)
    jobs_s = [dice.uniform(1, dice.choice((15, 28, 100))) for _ in range(dice.randint(1, 4))]
    past = [Call(400 * place, job_s, timeout_s=300) for place, job_s in enumerate(jobs_s)]
    timeout_s = dice.choice((12, 20, 30, 30, 60, 200))
    spare_s = timeout_s - max(jobs_s) if max(jobs_s) < timeout_s else timeout_s
    unlucky = Call(2000, dice.uniform(0, spare_s / 2), Kind.UNLUCKY, timeout_s)
    new, used = (
        FaultyTraffic(setup, calls, core).calls[-1] for calls in ([unlucky], [*past, unlucky])
    )
    return [used] if new.status == 200 and used.status != 200 else []


def lost_to_lanes(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """At a light load with slow and hanging requests, W workers of N lanes answer the harmless
    requests that W x N plain workers answer. Light means that one lane is enough for those."""
    dice = Random(f"lanes {seed}")
    setup = Setup(dice.choice((1, 2, 3)), dice.choice((2, 4, 8)), dice.random() < 0.5)
    setup = replace(setup, overtime=dice.random() < 0.7, start_s=dice.choice((0.3, 2)))
    places = setup.workers * setup.lanes
    timeout_s = dice.choice((5, 30))
    calls = [Call(at, 0.05, timeout_s=timeout_s) for at in arrivals(dice, 2, 0, 90)]
    if setup.workers > 1:  # a second run needs another process
        calls.append(Call(dice.uniform(30, 60), 0.05, Kind.UNLUCKY, 60))
    harmless = len(calls)
    # More of them would take all plain workers, too, for longer than a short timeout.
    count = dice.randint(1, places if timeout_s == 30 else max(1, places // 2))
    spread_s = dice.choice((0.1, 30))
    for _ in range(count):
        kind = dice.choice((Kind.GOOD, Kind.HANG))
        calls.append(Call(5 + dice.uniform(0, spread_s), dice.uniform(11, 28), kind, 120))
    plain = FaultyTraffic(replace(setup, workers=places, lanes=1), calls, core).calls[:harmless]
    shared = FaultyTraffic(setup, calls, core).calls[:harmless]
    pairs = zip(plain, shared, strict=True)
    return [one for alone, one in pairs if alone.status == 200 and one.status != 200]


def lost_to_search(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """In a pool with room, a request that never shared a process with a bad one is answered."""
    dice = Random(f"search {seed}")
    setup = Setup(dice.choice((1, 1, 2, 4)), dice.choice((4, 8, 32)), dice.random() < 0.5)
    setup = replace(setup, overtime=dice.random() < 0.7, start_s=dice.choice((0.3, 2)))
    job_s = dice.choice((0.2, 1, 4))
    per_s = min(20, dice.uniform(0.2, 0.5) * setup.workers * setup.lanes / job_s)
    bad = Call(5, dice.uniform(0, job_s), dice.choice((Kind.CRASH, Kind.BLOCK)))
    # While its only process is blocked, a pool has no room.
    timeouts_s = (30,) if bad.kind is Kind.BLOCK and setup.workers == 1 else (15, 30)
    calls = [
        Call(at, job_s * dice.uniform(0.5, 1.5), timeout_s=dice.choice(timeouts_s))
        for at in arrivals(dice, per_s, 0, 45)
    ]
    played = FaultyTraffic(setup, [*calls, bad], core).calls[:-1]
    return [one for one in played if one.status != 200 and not one.was_neighbour]


CHECKS = (lost_to_memory, lost_to_lanes, lost_to_search)
