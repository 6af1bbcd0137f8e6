"""Checks that slow or bad requests and broken workers do no harm to other requests.

Each check plays the load of a seed, and returns the requests that were harmed.
"""

from dataclasses import replace
from random import Random

from balancer.protocol.pool_settings import Policy
from balancer.router.core.dispatcher import Dispatcher
from tests.support.core.faulty_traffic import BLOCK_NOTICED_S, Call, FaultyTraffic, Kind, Setup
from tests.support.core.traffic import Job, Traffic, arrivals

FAILED_MAX = 16
"""How many requests a worker that always raises may cost."""
_NEVER_S = 1e7
_KILLED_IN_S = 1.0
"""So long after its last lane was cancelled, a blocked process is killed at the latest."""


def lost_to_lanes(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that W workers of N lanes answer the harmless requests that W x N plain workers answer.

    Slow and hanging requests run, too. The harmless load is so light that one lane is enough for
    it.
    """
    dice = Random(f"lanes {seed}")
    setup = Setup(dice.choice((1, 2, 3)), dice.choice((2, 4, 8)), dice.random() < 0.5)
    setup = replace(setup, has_default_limit=dice.random() < 0.7, start_s=dice.choice((0.3, 2)))
    places = setup.workers * setup.lanes
    timeout_s = dice.choice((5, 30))
    calls = [Call(at, 0.05, timeout_s=timeout_s) for at in arrivals(dice, 2, 0, 90)]
    if setup.workers > 1:  # a second attempt needs another process
        calls.append(Call(dice.uniform(30, 60), 0.05, Kind.UNLUCKY, 60))
    harmless = len(calls)
    # More of them would take all plain workers, too, for longer than a short timeout.
    count = dice.randint(1, places if timeout_s == 30 else max(1, places // 2))
    spread_s = dice.choice((0.1, 30))
    for _ in range(count):
        kind = dice.choice((Kind.GOOD, Kind.HANG))
        calls.append(Call(5 + dice.uniform(0, spread_s), dice.uniform(11, 28), kind, 120))
    plain = FaultyTraffic(replace(setup, workers=places, lanes=1), calls, core).calls[:harmless]
    shared = FaultyTraffic(setup, calls, core).calls
    pairs = zip(plain, shared[:harmless], strict=True)
    lost = [one for alone, one in pairs if alone.status == 200 and one.status != 200]
    # After its own hang, the unlucky call is a suspect. It then shares the room for suspects with
    # the calls that still hang, and may miss its deadline.
    hangs_end_at = max([one.ended_at for one in shared if one.kind is Kind.HANG], default=0)
    return [one for one in lost if one.kind is not Kind.UNLUCKY or one.ended_at > hangs_end_at]


def lost_to_one_hang(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that one request that hangs in each worker costs no other request, although a worker's
    start takes longer than their timeout. One worker is enough for their load."""
    dice = Random(f"one hang {seed}")
    setup = Setup(dice.randint(2, 4), start_s=dice.uniform(6, 20), has_default_limit=False)
    calls = [Call(at, 0.05, timeout_s=5) for at in arrivals(dice, 2, 0, 90)]
    bad = Call(5, 0, Kind.HANG, 120)
    played = FaultyTraffic(setup, [*calls, bad], core).calls[:-1]
    return [one for one in played if one.status != 200]


def lost_to_search(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that the search for a bad request costs no request that never shared a process with it,
    if the pool has room."""
    dice = Random(f"search {seed}")
    setup = Setup(dice.choice((1, 1, 2, 4)), dice.choice((4, 8, 32)), dice.random() < 0.5)
    setup = replace(setup, has_default_limit=dice.random() < 0.7, start_s=dice.choice((0.3, 2)))
    job_s = dice.choice((0.2, 1, 4))
    per_s = min(20, dice.uniform(0.2, 0.5) * setup.workers * setup.lanes / job_s)
    bad = Call(5, dice.uniform(0, job_s), dice.choice((Kind.CRASH, Kind.BLOCK)))
    timeouts_s: tuple[int, ...] = (15, 30)
    if bad.kind is Kind.BLOCK and setup.workers == 1:
        # The pool has no room until its only process is killed, which is at the limit.
        setup, timeouts_s = replace(setup, has_default_limit=False, try_timeout_s=10), (30,)
    calls = [
        Call(at, job_s * dice.uniform(0.5, 1.5), timeout_s=dice.choice(timeouts_s))
        for at in arrivals(dice, per_s, 0, 45)
    ]
    played = FaultyTraffic(setup, [*calls, bad], core).calls[:-1]
    return [one for one in played if one.status != 200 and not one.was_neighbour]


def lost_to_stuck_process(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that a process in whose lanes all requests hang is replaced after the third hang.

    No request may fail that is sent after the third hang has ended and the replacement has had time
    to start. The requests are marked ``once``, so each hang costs one request.
    """
    dice = Random(f"stuck {seed}")
    setup = Setup(dice.choice((1, 2, 2, 4)), dice.choice((4, 32, 128)))
    setup = replace(setup, has_default_limit=dice.random() < 0.7, start_s=dice.choice((0.3, 2)))
    timeout_s, job_s = dice.choice((5, 30)), dice.choice((0.01, 0.5))
    times = arrivals(dice, dice.choice((0.05, 0.3, 1)), 0, 300)
    calls = [Call(at, job_s, timeout_s=timeout_s, once=True) for at in times]
    played = FaultyTraffic(setup, [*calls, Call(5, job_s, Kind.LEAK)], core).calls[:-1]
    # An attempt counts only if it began after the last answer, which is that of the leaking call.
    failed = [one for one in played if one.status != 200 and one.sent_at > 5 + job_s]
    run_s = max(timeout_s, 1.2 * setup.try_timeout_s) + setup.start_s
    # The third request may have waited for a lane before it began to hang.
    hung_from = sorted(at for one in failed for at in one.began_at)
    return [one for one in failed if hung_from[2:] and one.sent_at > hung_from[2] + run_s]


def lost_to_failing_worker(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Job]:
    """Check that a worker that always raises at once costs at most ``FAILED_MAX`` requests.

    The jobs take 10 ms to 10 minutes. They arrive at once, or keep the healthy workers more or less
    busy.
    """
    dice = Random(f"failing {seed}")
    workers, usual_s = dice.randint(2, 8), 0.01 * 60_000 ** dice.random()
    per_s = dice.choice((0.2, 0.7, 1, 1000)) * workers / usual_s
    spread = dice.choice((0, 0.9))
    times = arrivals(dice, per_s, 0, 200 / per_s)
    jobs = [Job(at, usual_s * dice.uniform(1 - spread, 1)) for at in times]
    broken, since = (f"w{dice.randrange(workers)}", 1), dice.choice((0, 3)) * usual_s
    times_s = dict.fromkeys(("deadline_s", "deadline_max_s", "try_timeout_s"), _NEVER_S)
    options = {"policy": dice.choice([*Policy]), "core": core, **times_s}
    Traffic(workers, jobs, lambda worker, now: worker[:2] == broken and now >= since, **options)
    return [job for job in jobs if job.status != 200][FAILED_MAX:]


def lost_to_block(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that the requests that share a process with one that blocks the loop are answered.
    Another worker has room. They have the time for two runs, and for the process to be killed at
    the limit of the last request that it has got."""
    dice = Random(f"block {seed}")
    setup = Setup(dice.choice((2, 3, 4)), 64, has_default_limit=False, try_timeout_s=5)
    job_s = dice.choice((0.2, 1, 3))
    timeout_s = (
        setup.try_timeout_s + BLOCK_NOTICED_S + _KILLED_IN_S + 2 * job_s + dice.uniform(0.1, 5)
    )
    calls = [Call(at, job_s, timeout_s=timeout_s) for at in arrivals(dice, 8 / job_s**0.5, 0, 15)]
    played = FaultyTraffic(setup, [*calls, Call(5, 0, Kind.BLOCK, once=True)], core).calls[:-1]
    return [one for one in played if one.status != 200]


def lost_to_kills(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that harmless calls are answered although two of their processes are killed from
    outside. There are enough lanes, and the calls take at most a quarter of their timeout."""
    dice = Random(f"kills {seed}")
    job_s, timeout_s = dice.uniform(1, 5), dice.choice((20, 30, 120))
    kills = ((dice.uniform(0.1, 0.4), "w0"), (dice.uniform(0.5, 0.9), "w1"))
    setup = Setup(2, 64, dice.random() < 0.5, dice.choice((0.3, 2)), kills=kills)
    calls = [Call(0, job_s, timeout_s=timeout_s) for _ in range(dice.randint(2, 60))]
    return [one for one in FaultyTraffic(setup, calls, core).calls if one.status != 200]


CHECKS = (
    lost_to_lanes,
    lost_to_one_hang,
    lost_to_search,
    lost_to_stuck_process,
    lost_to_failing_worker,
    lost_to_block,
    lost_to_kills,
)
