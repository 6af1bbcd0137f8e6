"""One run of chaos: play the schedule, heal the world, and see whether all of it is well again."""

import asyncio
import random
import signal
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from balancer.control.runtime_directory import path_of
from tests.chaos import request_kinds
from tests.chaos.checks import Violation, violations, violations_at_any_speed
from tests.chaos.configuration import ONE_AT_A_TIME, WORKERS, Jobs
from tests.chaos.faults import FAULTS, LANE_FAULTS, TEMPLATE_FAULTS, inject
from tests.chaos.growth import SAMPLE_INTERVAL_S, Growth, watch
from tests.chaos.history import History, load
from tests.chaos.pauses import pause_left_s
from tests.chaos.processes import PreloadCheck, Size, held, is_fork, marked, size_of, zombies_of
from tests.chaos.request_kinds import Request
from tests.chaos.schedule import Due, plan
from tests.chaos.world import BY_HAND, PROBE, PROXIED_SHELLS, SHELLS, World, until

HEAL_TIMEOUT_S = 15.0
GOODS = 1000
UNTIMED_GOODS = 200
GOODS_IN_FLIGHT = 50
CALLER_PAUSE_MAX_S = 0.15
FILLER_S = 0.02
GROWTH_MAX_BYTES = 96 * 2**20
"""What malloc keeps of some answers of 10 MiB at a time: about 40 MiB."""
LASTING_GROWTH_MAX_BYTES = 64 * 2**20
"""The same: 41 MiB were seen, in steps of 10."""
GROWTH_MAX_DESCRIPTORS = 12
PRELOAD = "C14 preload"
ZOMBIE_SAMPLES_MAX = 6


@dataclass(slots=True)
class Verdict:
    """What a run has shown."""

    seed: int
    history: History
    violations: list[Violation]
    injected: Counter[str] = field(default_factory=Counter)
    baseline: Size | None = None
    final: Size | None = None
    growth: Growth = field(default_factory=Growth)
    healed_within_s: float = 0.0
    is_fork: dict[int, bool] = field(default_factory=dict)
    """By the pid of each worker that was seen in a run with ``--preload``."""
    scaling: Counter[str] = field(default_factory=Counter)
    """How many workers of a range started and stopped during the faults."""


async def run(
    directory: Path,
    seconds: float,
    seed: int,
    kinds: Iterable[str] | None = None,
    pace: float = 1.0,
    batch_max: int = 1,
    *,
    jobs: Jobs = ONE_AT_A_TIME,
    has_overtime: bool = False,
    has_preload: bool = False,
    is_timed: bool = True,
    workers_min: int = WORKERS,
) -> Verdict:
    """Play it in this directory, which keeps the histories and the cluster's log.

    Without ``is_timed`` no promise of time is judged, so the verdict holds on any machine.
    """
    found: list[Violation] = []
    verdict = Verdict(seed, History(), found)
    world = World(
        directory,
        seed,
        batch_max,
        jobs=jobs,
        has_overtime=has_overtime,
        has_preload=has_preload,
        is_timed=is_timed,
        workers_min=workers_min,
    )
    kinds = set(kinds or FAULTS).difference(() if has_preload else TEMPLATE_FAULTS)
    if not has_overtime:
        kinds -= {"long"}  # there it is the same as a hang
    if jobs.concurrency == 1:
        kinds -= set(LANE_FAULTS)
    async with world:
        await world.wait_until_serving()
        async with _kept_full(world, jobs.concurrency):
            await _prove_well(world, verdict, "at the start")
            verdict.baseline = _balancer_size(world)
            watching = [asyncio.create_task(watch(verdict.growth, world.cluster.balancer))]
            if has_preload:
                preload_check = PreloadCheck(world.cluster.launcher.pid)
                watching.append(asyncio.create_task(_watch_children(world, verdict)))
        for shell, via_proxy in (*SHELLS, *PROXIED_SHELLS):
            world.start_client(shell, via_proxy)
        await world.wait_for_clients()
        scaling_before = world.count_scaling()
        async with _filled_lanes(world, jobs.concurrency, seed):
            verdict.injected = await _play(world, plan(seconds, seed, kinds, pace))
        if world.has_range:
            verdict.scaling = world.count_scaling()
            verdict.scaling.subtract(scaling_before)
        await world.stop_clients()
        began_at = time.monotonic()
        async with _kept_full(world, jobs.concurrency):
            await _prove_well(world, verdict, "at the end")
            verdict.healed_within_s = time.monotonic() - began_at
            verdict.final = _balancer_size(world)
            if has_preload:
                found += await _prove_preloaded(world, preload_check)
        if world.has_range:
            found += await _prove_shrinking(world)
        for task in watching:
            task.cancel()
        exit_code = await world.stop_cluster()
        found += _left_behind(world, verdict, exit_code)
        found += world.violations
    for path in directory.glob("*.taken"):
        found.append(Violation("C15 stop first", path.stem, "had two processes"))
    verdict.history = load(sorted(directory.glob("*.jsonl")))
    verdict.history.has_batches = batch_max > 1
    verdict.history.concurrency = jobs.concurrency
    verdict.history.stops_first = jobs.stops_first
    found += (violations if is_timed else violations_at_any_speed)(verdict.history)
    return verdict


@asynccontextmanager
async def _filled_lanes(world: World, concurrency: int, seed: int) -> AsyncIterator[None]:
    """Add a caller for each lane. They pause at random, so the lanes are full only at times."""
    dice = random.Random(seed)
    is_over = asyncio.Event()

    async def call() -> None:
        while not is_over.is_set():
            await world.ask(request_kinds.waiting(dice))
            await asyncio.sleep(dice.uniform(0.0, CALLER_PAUSE_MAX_S))
            if world.has_range:
                await asyncio.sleep(pause_left_s())

    lanes = WORKERS * concurrency if concurrency > 1 else 0
    async with asyncio.TaskGroup() as callers:
        for _ in range(lanes):
            callers.create_task(call())
        yield
        is_over.set()


@asynccontextmanager
async def _kept_full(world: World, concurrency: int) -> AsyncIterator[None]:
    """Keep a range at its upper bound, so that it is checked like a fixed pool."""
    is_over = asyncio.Event()

    async def call() -> None:
        while not is_over.is_set():
            await world.client.send({**PROBE, "sleep_s": FILLER_S})

    async with asyncio.TaskGroup() as callers:
        for _ in range(2 * WORKERS * concurrency if world.has_range else 0):
            callers.create_task(call())
        yield
        is_over.set()


async def _play(world: World, schedule: Iterable[Due]) -> Counter[str]:
    """Do every fault at its time, whatever the others do; how many of each there were."""
    started_at = time.monotonic()
    injected: Counter[str] = Counter()

    async def play(due: Due) -> None:
        await asyncio.sleep(started_at + due.at_s - time.monotonic())
        deadline = time.monotonic() + world.limit_s(HEAL_TIMEOUT_S)
        # Another fault may just have ended the process that this one is meant for.
        while not (has_happened := await inject(world, due.kind, due.seed)):
            if time.monotonic() > deadline:
                break
            await asyncio.sleep(0.05)
        injected[due.kind] += has_happened

    await asyncio.gather(*map(play, schedule))
    return injected


async def _watch_children(world: World, verdict: Verdict) -> None:
    """Note which workers are forks, and find lasting zombies: few launchers live until the end."""
    zombies: Counter[int] = Counter()
    while True:
        for pid in world.cluster.workers():
            verdict.is_fork[pid] = verdict.is_fork.get(pid) or is_fork(pid)
        for pid in zombies_of(world.cluster.launcher.pid):
            zombies[pid] += 1
            if zombies[pid] == ZOMBIE_SAMPLES_MAX and world.is_timed:
                verdict.violations.append(Violation(PRELOAD, str(pid), "stays a zombie"))
        await asyncio.sleep(SAMPLE_INTERVAL_S)


# --- after the last fault -----------------------------------------------------------------------


async def _prove_well(world: World, verdict: Verdict, when: str) -> None:
    """C11: the pool is whole soon, and then all is answered, by all of its workers."""

    def is_whole() -> bool:
        return len(world.cluster.workers()) == WORKERS

    def complain(text: str) -> None:
        verdict.violations.append(Violation("C11 well again", when, text))

    limit_s = world.limit_s(HEAL_TIMEOUT_S)
    if not await until(is_whole, limit_s):
        complain(f"{len(world.cluster.workers())} of {WORKERS} workers")
    if (states := await _states_at_last(world)) is not None:
        complain(f"not in rotation after {limit_s:g} s: {states}")
    if (answering := await _wait_for_all_to_answer(world)) < WORKERS:
        complain(f"only {answering} of {WORKERS} workers answer after {limit_s:g} s")
    left = [Request("echo")] * (GOODS if world.is_timed else UNTIMED_GOODS)
    endings: Counter[int] = Counter()

    async def ask() -> None:
        while left:
            endings[(await world.ask(left.pop())).status] += 1

    await asyncio.gather(*(ask() for _ in range(GOODS_IN_FLIGHT)))
    if world.is_timed and set(endings) != {200}:  # else C9 judges the failures
        complain(f"{dict(endings)}")


async def _states_at_last(world: World) -> dict[str, str] | None:
    """None once every slot is in rotation, those of endpoints, too."""
    deadline = time.monotonic() + world.limit_s(HEAL_TIMEOUT_S)
    while not is_in_rotation(states := await asyncio.to_thread(world.states)):
        if time.monotonic() > deadline:
            return states
        await asyncio.sleep(0.05)
    return None


def is_in_rotation(states: Mapping[str, str]) -> bool:
    """Whoever answers only with garbage may be ejected for a while; nobody else may."""
    garbling = f"by-hand-{1 + BY_HAND.index('garble')}"
    return len(states) == WORKERS + len(BY_HAND) and all(
        state in ("idle", "busy") or (state == "ejected" and name == garbling)
        for name, state in states.items()
    )


async def _wait_for_all_to_answer(world: World) -> int:
    """How many do, at last: a worker in rotation has not yet proved that it works."""
    dice = random.Random(0)
    deadline = time.monotonic() + world.limit_s(HEAL_TIMEOUT_S)
    pids: set[str] = set()
    while len(pids) < WORKERS and time.monotonic() < deadline:
        requests = [Request("echo", sleep_s=dice.uniform(0.005, 0.01)) for _ in range(2 * WORKERS)]
        replies = await asyncio.gather(*map(world.ask, requests))
        pids |= {reply.body["run"].split(".")[0] for reply in replies if reply.status == 200}
    return len(pids)


async def _prove_shrinking(world: World) -> list[Violation]:
    """C11: without load a range returns to its lower bound."""
    limit_s = world.limit_s(HEAL_TIMEOUT_S)
    if await until(lambda: len(world.cluster.workers()) == world.workers_min, limit_s):
        return []
    text = f"{len(world.cluster.workers())} workers after {limit_s:g} s: {world.states()}"
    return [Violation("C11 well again", "without load", text)]


async def _prove_preloaded(world: World, check: PreloadCheck) -> list[Violation]:
    """C14: one template is left and nothing else, and it forks the replacement of each worker.

    A worker that died during a reload may have come back as a new interpreter, so each is replaced.
    """
    launcher, old = world.cluster.launcher.pid, world.cluster.workers()
    for pid in old:
        with held(pid) as target:
            target.send(signal.SIGKILL)

    def problems() -> list[str]:
        staying = [f"worker {pid} stays" for pid in world.cluster.workers() if pid in old]
        return staying + check.problems(launcher)

    if await until(lambda: not problems(), world.limit_s(HEAL_TIMEOUT_S)):
        return []
    return [Violation(PRELOAD, "the end", text) for text in problems()]


def _balancer_size(world: World) -> Size | None:
    balancer = world.cluster.balancer()
    return None if balancer is None else size_of(balancer)


def _left_behind(world: World, verdict: Verdict, exit_code: int | None) -> list[Violation]:
    """C12: no process, no file, no memory, no descriptor too many."""
    found = []
    if exit_code != 0:
        found.append(f"the launcher ended with {exit_code}")
    if len(orphans := marked(world.mark)) > len(BY_HAND):
        found.append(f"processes {orphans}")
    if path_of(world.cluster.name).exists():
        found.append(f"files {list(path_of(world.cluster.name).iterdir())}")
    before, after = verdict.baseline, verdict.final
    assert before is not None
    if after is None or after.resident_bytes > before.resident_bytes + GROWTH_MAX_BYTES:
        found.append(f"the balancer's memory: {before} at the start, {after} at the end")
    for pid, samples in verdict.growth.samples.items():
        if (grown_bytes := verdict.growth.bytes_of(pid)) > LASTING_GROWTH_MAX_BYTES:
            lived_s = len(samples) * SAMPLE_INTERVAL_S
            found.append(f"balancer {pid} grew by {grown_bytes / 2**20:.1f} MiB in {lived_s:g} s")
    if after is None or after.descriptors > before.descriptors + GROWTH_MAX_DESCRIPTORS:
        found.append(f"the balancer's descriptors: {before} at the start, {after} at the end")
    return [Violation("C12 left behind", "the end", text) for text in found]
