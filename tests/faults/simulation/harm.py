"""Play random loads with and without the protections, and compare what they cost.

The protections are load shedding and the replacement of failing workers. Every worker here is
healthy, and every pool can keep up with its load on average. So the protections may cost at most
one worker, and the requests of one queue. Some loads miss deadlines again and again, also without
the protections. These may cost one queue each time. The one worker is the price for finding a
broken worker beside long jobs: there, a run of bad requests looks the same.

Every fourth load is also played with a range, and with a fixed pool of its upper bound. Each
request gets the time that it took in the fixed pool, and that of one start more. The range must
lose none. The queue has no limit there, because it holds all that arrive during a start.

Each seed is also played by the checks of ``fault_harm.py`` and ``item_harm.py``.
"""

import argparse
import sys
from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from functools import cache
from itertools import count, takewhile
from random import Random
from statistics import mean

from balancer.protocol.pool_settings import Policy
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.mutants.planting import planted
from tests.faults.mutants.table import Mutant
from tests.faults.simulation import fault_harm, item_harm
from tests.support.core.traffic import Job, Traffic, arrivals

_JOBS = 1200
"""The approximate number of good requests in a load."""
_LENGTHS = ((1,), (0.5, 1, 1.5), (0.1, 0.2, 0.5, 1, 3), (0.1,) * 19 + (5,))
"""The lengths of a client's jobs, as multiples of its usual one."""
_NEVER_S = 10_000.0
_UNLIMITED = {"queue_limit": 100_000, "client_limit": 100_000, "deadline_max_s": _NEVER_S}
_NO_SHEDDING = Mutant(
    "no shedding",
    "scheduling/wait_timers.py",
    "record_missed_deadline(request, self._core, self._requests.queue)",
    "pass",
)


@dataclass(frozen=True)
class Load:
    workers: int
    policy: Policy
    warm_up_s: float
    jobs: list[Job]


@dataclass(frozen=True)
class Harm:
    lost: int
    """How many fewer good requests were answered with the protections than without them."""
    queue: int
    """The longest queue without the protections."""
    upsets: int
    """How often the pool has missed deadlines and caught up, without the protections."""
    replaced: int

    @property
    def is_allowed(self) -> bool:
        return self.lost <= self.queue * max(1, self.upsets) and self.replaced <= 1


@dataclass(frozen=True)
class HarmOfRange:
    lost: int
    """How many requests were refused, although they had time for a worker's start."""
    starts: int


def random_load(seed: int) -> Load:
    """Return up to three clients that need 30 to 90 % of the workers' time together, and what may
    disturb them: a large burst, bad requests or an outage, a warm-up, long jobs."""
    dice = Random(seed)
    workers, usual_s = dice.choice((1, 2, 2, 3, 4, 4, 8)), dice.choice((0.02, 0.05, 0.2))
    busy = workers * dice.uniform(0.3, 0.9)
    seconds, clients = _JOBS * usual_s / busy, dice.randint(1, 3)
    jobs = []
    for number in range(clients):
        job_s = usual_s * (dice.choice((0.5, 1, 5)) if number else 1)
        jobs += _good_jobs(dice, f"client {number}", job_s, busy / clients, seconds)
    jobs.sort(key=lambda job: job.sent_at)
    timeout_s = jobs[0].wishes["timeout_s"]
    if dice.random() < 0.3:  # one burst that is too large
        size, at = int(2 * workers * timeout_s / usual_s), dice.uniform(0, seconds / 2)
        jobs += [Job(at, usual_s, wishes={"timeout_s": timeout_s}) for _ in range(min(size, 500))]
    if dice.random() < 0.6:
        jobs = [*_with_bad_jobs(dice, jobs)]
    elif dice.random() < 0.5:  # for a while, every request fails
        for job in jobs[len(jobs) // 3 : len(jobs) // 2]:
            job.is_bad, job.fails_after_s = True, job.takes_s
    warm_up_s = min(8.0, dice.choice((0, 0, 0.5, 0.85, 1.5)) * timeout_s)
    policy = dice.choice([*Policy])
    if dice.random() < 0.25:
        jobs += _long_jobs(min(8.0, 1.3 * timeout_s), workers - busy, seconds)
    return Load(workers, policy, warm_up_s, jobs)


def _long_jobs(job_s: float, spare_workers: float, seconds: float) -> list[Job]:
    """Return the jobs of a patient client, which take half of the time that the others leave."""
    gap_s = 2 * job_s / spare_workers
    times = [number * gap_s for number in range(int(seconds / gap_s))]
    return [Job(at, job_s, "patient client", wishes={"timeout_s": 300}) for at in times]


def _good_jobs(dice: Random, client: str, job_s: float, busy: float, seconds: float) -> list[Job]:
    """Return jobs that keep ``busy`` workers busy: at random times, evenly, or in bursts."""
    lengths_s = [job_s * factor for factor in dice.choice(_LENGTHS)]
    per_s, burst = busy / mean(lengths_s), dice.choice((None, 1, 5, 20))
    if burst is None:
        times = [*arrivals(dice, per_s, 0, seconds)]
    else:
        times = [*takewhile(lambda at: at < seconds, ((n - n % burst) / per_s for n in count()))]
    timeout_s = max(lengths_s) * dice.choice((2, 4, 10, 40))
    wishes = {"timeout_s": timeout_s, "priority": dice.choice((0, 1, 1, 2))}
    if dice.random() < 0.15:
        wishes["key"] = client
    return [Job(at, dice.choice(lengths_s), client, wishes=wishes) for at in times]


def _with_bad_jobs(dice: Random, jobs: list[Job]) -> Iterator[Job]:
    """Add a run of bad requests after every few good ones. They fail at once on any worker."""
    good, bad = dice.choice((1, 1, 2, 3, 4, 7, 20, 60)), dice.choice((1, 1, 2, 3, 4, 7))
    client, apart_s = dice.choice((None, "bad client")), dice.choice((0, 0.001))
    for number, job in enumerate(jobs, start=1):
        yield job
        for place in range(0 if number % good else bad):
            at = job.sent_at + apart_s * (place + 1)
            yield Job(at, 0, client or job.client, is_bad=True, wishes=job.wishes)


@cache
def _core_without_shedding() -> type[Dispatcher]:
    return planted(_NO_SHEDDING)


def harm_of(load: Load, core: type[Dispatcher] = Dispatcher) -> Harm:
    def play(**options) -> Traffic:
        jobs = map(copy, load.jobs)
        return Traffic(load.workers, jobs, policy=load.policy, warm_up_s=load.warm_up_s, **options)

    plain, protected = play(core=_core_without_shedding(), ejection_s=None), play(core=core)
    lost = _count_answers(plain) - _count_answers(protected)
    return Harm(lost, plain.longest_queue, plain.upsets, len(protected.failing))


def _count_answers(traffic: Traffic) -> int:
    return sum(job.status == 200 for job in traffic.jobs)


def harm_of_range(seed: int, core: type[Dispatcher] = Dispatcher) -> HarmOfRange:
    """Play the load of this seed, with a pause in it, in a random range and in a fixed pool."""
    load, dice = random_load(seed), Random(f"range {seed}")
    start_s, idle_s = dice.choice((0.02, 0.1, 0.5, 3.0)), dice.choice((0.05, 0.5, 5.0))
    pause_at = dice.choice(load.jobs).sent_at
    times = [job.sent_at + (2 * idle_s if job.sent_at > pause_at else 0.0) for job in load.jobs]

    def play(jobs: Iterable[Job], **options) -> Traffic:
        options |= {"policy": load.policy, "warm_up_s": load.warm_up_s, **_UNLIMITED}
        return Traffic(load.workers, jobs, **options)

    fixed = play(_in_turn(job, at, _NEVER_S) for job, at in zip(load.jobs, times, strict=True))
    # A start may have to wait for the slot's last process to exit, and its worker must warm up.
    more_s = 2 * start_s + load.warm_up_s + 0.001
    jobs = [_in_turn(job, job.sent_at, job.ended_at - job.sent_at + more_s) for job in fixed.jobs]
    least = dice.randrange(load.workers)
    ranged = play(jobs, least=least, start_s=start_s, scale_down_after_s=idle_s, core=core)
    return HarmOfRange(_count_refusals(ranged), ranged.starts.total())


def _in_turn(job: Job, sent_at: float, timeout_s: float) -> Job:
    """Return a good job of the same length that no other overtakes. Priorities, keys and the turns
    of clients would pass one request's delay on to another, several times over."""
    return Job(sent_at, job.takes_s, wishes={"timeout_s": timeout_s})


def _count_refusals(traffic: Traffic) -> int:
    return len([job for job in traffic.jobs if job.refusal is not None])


def main(words: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.faults.simulation.harm", description=__doc__
    )
    parser.add_argument("--seeds", type=int, default=500, help="how many loads to play (500)")
    parser.add_argument("--start", type=int, default=0, help="the first of them (0)")
    arguments = parser.parse_args(words)
    seeds = range(arguments.start, arguments.start + arguments.seeds)
    harms = {seed: harm_of(random_load(seed)) for seed in seeds}
    failed = {seed: harm for seed, harm in harms.items() if not harm.is_allowed}
    for seed, harm in failed.items():
        print(f"FAILED: seed {seed}: {harm}")
    for title, is_rare in (("at most once", True), ("more often", False)):
        group = [harm for harm in harms.values() if (harm.upsets <= 1) is is_rare]
        lost, replaced = sum(one.lost for one in group), sum(one.replaced for one in group)
        print(f"{len(group)} loads missed deadlines {title}: {lost} more lost, {replaced} replaced")
    verdicts = [_judge_ranges(seeds[::4]), _judge_faults(seeds)]
    return 0 if all(verdicts) and harms and not failed else 1


def _judge_faults(seeds: range) -> bool:
    """Print what slow and bad requests cost the others. Return True if they cost nothing."""
    total = 0
    for check in (*fault_harm.CHECKS, *item_harm.CHECKS):
        lost = {seed: len(calls) for seed in seeds if (calls := check(seed))}
        for seed, number in lost.items():
            print(f"FAILED: seed {seed}: {number} {check.__name__}")
        print(f"{len(seeds)} loads: {sum(lost.values())} {check.__name__}")
        total += len(lost)
    return not total


def _judge_ranges(seeds: range) -> bool:
    """Print what ranges cost these loads. Return True if they cost nothing."""
    harms = {seed: harm_of_range(seed) for seed in seeds}
    failed = {seed: harm for seed, harm in harms.items() if harm.lost}
    for seed, harm in failed.items():
        print(f"FAILED: seed {seed}: {harm}")
    lost, starts = sum(one.lost for one in harms.values()), sum(h.starts for h in harms.values())
    print(f"{len(harms)} loads with a range: {lost} more lost, {starts} workers started")
    return not failed


if __name__ == "__main__":
    sys.exit(main())
