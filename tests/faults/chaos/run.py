"""One run of chaos: play the rounds of faults, and see whether all of it is well again."""

import asyncio
import math
import random
import signal
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from balancer.protocol.control.runtime_directory import path_of
from tests.faults.chaos import overlaps, request_kinds
from tests.faults.chaos.checks import Violation, violations
from tests.faults.chaos.configuration import BY_HAND, ONE_AT_A_TIME, WORKERS, Jobs
from tests.faults.chaos.cuts import count_resent, load_cuts
from tests.faults.chaos.faults import FAULTS, LANE_FAULTS, REQUEST_FAULTS, TEMPLATE_FAULTS, inject
from tests.faults.chaos.pauses import CHECK_INTERVAL_S
from tests.faults.chaos.request_kinds import Request
from tests.faults.chaos.schedule import Due, Round, plan
from tests.faults.chaos.world import PROBE, PROXIED_SHELLS, SHELLS, World, until
from tests.support.clusters.cluster_processes import (
    PreloadCheck,
    Size,
    held,
    is_fork,
    marked,
    size_of,
    zombies_of,
)
from tests.support.history import History, load
from tests.support.waiting import PATIENCE_S

HEAL_TIMEOUT_S = PATIENCE_S
"""How long to wait for a state that must come. Only a failing run waits so long."""
GOODS = 1000
GOODS_IN_FLIGHT = 50
CALLER_PAUSE_MAX_S = 0.15
FILLER_S = 0.02
GROWTH_MAX_BYTES = 96 * 2**20
"""What malloc keeps of some answers of 10 MiB at a time: about 40 MiB."""
GROWTH_MAX_DESCRIPTORS = 12
LEFT_BEHIND = "C12 left behind"
PRELOAD = "C14 preload"
SAMPLE_INTERVAL_S = 0.5


@dataclass(slots=True)
class Verdict:
    """What a run has shown."""

    seed: int
    history: History
    violations: list[Violation]
    injected: Counter[str] = field(default_factory=Counter)
    baseline: Size | None = None
    final: Size | None = None
    growth_bytes: int = 0
    """The most that a balancer without requests took beyond the baseline."""
    waits_s: list[float] = field(default_factory=list)
    """For each round, how long the load paused until its last request had ended."""
    healed_within_s: float = 0.0
    is_fork: dict[int, bool] = field(default_factory=dict)
    """By the pid of each worker that was seen in a run with ``--preload``."""
    scaling: Counter[str] = field(default_factory=Counter)
    """How many workers of a range started and stopped during the faults."""
    overlaps: Counter[str] = field(default_factory=Counter)
    """How often two runs of one request overlapped, by the excuse for it."""
    cuts: Counter[str] = field(default_factory=Counter)
    resent: Counter[str] = field(default_factory=Counter)
    """How many calls were cut while they ran, sent again, and answered."""


async def run(
    directory: Path,
    seconds: float,
    seed: int,
    kinds: Iterable[str] | None = None,
    pace: float = 1.0,
    batch_max: int = 1,
    *,
    jobs: Jobs = ONE_AT_A_TIME,
    has_preload: bool = False,
    workers_min: int = WORKERS,
) -> Verdict:
    """Play it in this directory, which keeps the histories and the cluster's log."""
    found: list[Violation] = []
    verdict = Verdict(seed, History(), found)
    world = World(
        directory,
        seed,
        batch_max,
        jobs=jobs,
        has_preload=has_preload,
        workers_min=workers_min,
    )
    kinds = set(kinds or FAULTS).difference(() if has_preload else TEMPLATE_FAULTS)
    if jobs.concurrency == 1:
        kinds -= set(LANE_FAULTS)
    async with world:
        await world.wait_until_serving()
        async with _kept_full(world, jobs.concurrency):
            await _prove_well(world, verdict, "at the start")
            verdict.baseline = _balancer_size(world)
            watching = []
            if has_preload:
                preload_check = PreloadCheck(world.cluster.launcher.pid)
                watching.append(asyncio.create_task(_watch_forks(world, verdict)))
        for shell, via_proxy in (*SHELLS, *PROXIED_SHELLS):
            world.start_client(shell, via_proxy)
        await world.wait_for_clients()
        scaling_before = world.count_scaling()
        async with _filled_lanes(world, jobs.concurrency, seed):
            for one in plan(seconds, seed, kinds, pace):
                await _play(world, one, verdict)
        if world.has_range:
            verdict.scaling = world.count_scaling()
            verdict.scaling.subtract(scaling_before)
        await world.stop_clients()
        began_at = time.monotonic()
        async with _kept_full(world, jobs.concurrency):
            await _prove_well(world, verdict, "at the end")
            verdict.healed_within_s = time.monotonic() - began_at
            verdict.final = await _prove_small(world, verdict, GROWTH_MAX_DESCRIPTORS)
            if has_preload:
                found += await _prove_preloaded(world, preload_check)
        if world.has_range:
            found += await _prove_shrinking(world)
        for task in watching:
            task.cancel()
        exit_code = await world.stop_cluster()
        found += await _left_behind(world, exit_code)
        found += world.violations
    for path in directory.glob("*.taken"):
        found.append(Violation("C15 stop first", path.stem, "had two processes"))
    verdict.history = load(sorted(directory.glob("*.jsonl")))
    verdict.history.has_batches = batch_max > 1
    verdict.history.concurrency = jobs.concurrency
    found += violations(verdict.history)
    _judge_overlaps(world, verdict)
    cuts = load_cuts(directory / "faults.jsonl")
    verdict.cuts = Counter(cut.kind for cut in cuts)
    verdict.resent = count_resent(verdict.history, cuts)
    return verdict


def _judge_overlaps(world: World, verdict: Verdict) -> None:
    verdict.overlaps = Counter(dict.fromkeys(overlaps.EXCUSES, 0))
    for one in overlaps.overlaps(verdict.history, overlaps.load_sightings(world.runs)):
        if one.excuse is None:
            verdict.violations.append(Violation(overlaps.CHECK, one.later.op, str(one)))
        else:
            verdict.overlaps[one.excuse] += 1


@asynccontextmanager
async def _filled_lanes(world: World, concurrency: int, seed: int) -> AsyncIterator[None]:
    """Add a caller for each lane, every other one behind the proxy. They pause at random, so the
    lanes are full only at times."""
    dice = random.Random(seed)
    is_over = asyncio.Event()

    async def call(via_proxy: bool) -> None:
        while not is_over.is_set():
            if world.pauses.is_on:
                await asyncio.sleep(CHECK_INTERVAL_S)
                continue
            await world.ask(request_kinds.waiting(dice), via_proxy=via_proxy)
            await asyncio.sleep(dice.uniform(0.0, CALLER_PAUSE_MAX_S))

    lanes = WORKERS * concurrency if concurrency > 1 else 0
    async with asyncio.TaskGroup() as callers:
        for number in range(lanes):
            callers.create_task(call(via_proxy=number % 2 == 1))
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


async def _play(world: World, faults: Round, verdict: Verdict) -> None:
    """Play a round: do every fault at its time, whatever the others do. Then pause the load until
    every request has ended, so that none meets the faults of a further round."""

    async def play(due: Due) -> None:
        await asyncio.sleep(due.at_s)
        deadline = time.monotonic() + HEAL_TIMEOUT_S
        # Another fault may just have ended the process that this one is meant for.
        while not (has_happened := await inject(world, due.kind, due.seed)):
            if time.monotonic() > deadline:
                break
            await asyncio.sleep(0.05)
        verdict.injected[due.kind] += has_happened

    tasks = {asyncio.create_task(play(due)): due.kind for due in faults.faults}
    under_load = [task for task, kind in tasks.items() if kind not in REQUEST_FAULTS]
    await asyncio.gather(asyncio.sleep(faults.seconds), *under_load)
    world.pauses.begin()
    paused_at = time.monotonic()
    await asyncio.gather(*tasks)
    await world.wait_for_outcomes()
    verdict.waits_s.append(time.monotonic() - paused_at)
    await _prove_small(world, verdict)
    if not await until(lambda: not zombies_of(world.cluster.launcher.pid), HEAL_TIMEOUT_S):
        verdict.violations.append(Violation(LEFT_BEHIND, "after a round", "a zombie stays"))
    world.pauses.end()


async def _watch_forks(world: World, verdict: Verdict) -> None:
    """Note which workers are forks."""
    while True:
        for pid in world.cluster.workers():
            verdict.is_fork[pid] = verdict.is_fork.get(pid) or is_fork(pid)
        await asyncio.sleep(SAMPLE_INTERVAL_S)


# --- after the last fault -----------------------------------------------------------------------


async def _prove_well(world: World, verdict: Verdict, when: str) -> None:
    """C11: the pool becomes whole, and all of its workers answer. C9 judges the requests."""

    def is_whole() -> bool:
        return len(world.cluster.workers()) == WORKERS

    def complain(text: str) -> None:
        verdict.violations.append(Violation("C11 well again", when, text))

    if not await until(is_whole, HEAL_TIMEOUT_S):
        complain(f"{len(world.cluster.workers())} of {WORKERS} workers")
    if (states := await _states_at_last(world)) is not None:
        complain(f"not in rotation after {HEAL_TIMEOUT_S:g} s: {states}")
    if (answering := await _wait_for_all_to_answer(world)) < WORKERS:
        complain(f"only {answering} of {WORKERS} workers answer after {HEAL_TIMEOUT_S:g} s")
    left = [Request("echo")] * GOODS

    async def ask() -> None:
        while left:
            await world.ask(left.pop())

    await asyncio.gather(*(ask() for _ in range(GOODS_IN_FLIGHT)))


async def _states_at_last(world: World) -> dict[str, str] | None:
    """None once every slot is in rotation, those of endpoints, too."""
    deadline = time.monotonic() + HEAL_TIMEOUT_S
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
    deadline = time.monotonic() + HEAL_TIMEOUT_S
    pids: set[str] = set()
    while len(pids) < WORKERS and time.monotonic() < deadline:
        requests = [Request("echo", sleep_s=dice.uniform(0.005, 0.01)) for _ in range(2 * WORKERS)]
        replies = await asyncio.gather(*map(world.ask, requests))
        pids |= {reply.body["run"].split(".")[0] for reply in replies if reply.status == 200}
    return len(pids)


async def _prove_shrinking(world: World) -> list[Violation]:
    """C11: without load a range returns to its lower bound."""
    if await until(lambda: len(world.cluster.workers()) == world.workers_min, HEAL_TIMEOUT_S):
        return []
    text = f"{len(world.cluster.workers())} workers after {HEAL_TIMEOUT_S:g} s: {world.states()}"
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

    if await until(lambda: not problems(), HEAL_TIMEOUT_S):
        return []
    return [Violation(PRELOAD, "the end", text) for text in problems()]


def _balancer_size(world: World) -> Size | None:
    with suppress(ProcessLookupError, FileNotFoundError):  # it has just ended
        if (balancer := world.cluster.balancer()) is not None:
            return size_of(balancer)
    return None


async def _prove_small(
    world: World, verdict: Verdict, more_descriptors: float = math.inf
) -> Size | None:
    """C12: a balancer without requests comes back to about its first size. Return its size."""
    before = verdict.baseline
    assert before is not None
    size = None

    def is_small() -> bool:
        nonlocal size
        size = _balancer_size(world)
        return (
            size is not None
            and size.resident_bytes <= before.resident_bytes + GROWTH_MAX_BYTES
            and size.descriptors <= before.descriptors + more_descriptors
        )

    if not await until(is_small, HEAL_TIMEOUT_S):
        verdict.violations.append(Violation(LEFT_BEHIND, "the balancer", f"{before}, then {size}"))
    if size is not None:
        grown_bytes = size.resident_bytes - before.resident_bytes
        verdict.growth_bytes = max(verdict.growth_bytes, grown_bytes)
    return size


async def _left_behind(world: World, exit_code: int | None) -> list[Violation]:
    """C12: no process and no file stays after the cluster's stop."""
    found = []
    if exit_code != 0:
        found.append(f"the launcher ended with {exit_code}")
    if not await until(lambda: len(marked(world.mark)) <= len(BY_HAND), HEAL_TIMEOUT_S):
        found.append(f"processes {marked(world.mark)}")
    if path_of(world.cluster.name).exists():
        found.append(f"files {list(path_of(world.cluster.name).iterdir())}")
    return [Violation(LEFT_BEHIND, "the end", text) for text in found]
