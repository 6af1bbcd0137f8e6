"""How each kind of fault is done to a world, and undone again."""

import asyncio
import contextlib
import random
import signal
import socket
import time
from collections.abc import Awaitable, Callable

from tests.faults.chaos import request_kinds
from tests.faults.chaos.cuts import (
    BALANCER_KILLED,
    BOTH_ENDS,
    CLIENT_END,
    LAUNCHER_KILLED,
    record_cut,
)
from tests.faults.chaos.reloading import reload
from tests.faults.chaos.request_kinds import Request
from tests.faults.chaos.world import World, until
from tests.support.clusters.cluster_processes import arguments_of, held
from tests.support.waiting import PATIENCE_S

IDLE_CONNECTIONS = 60
SPARE_DESCRIPTORS = 8
FORK_S = 0.005
TEMPLATE_LOAD_S = 1.2
REPLACED_AFTER_S = 7.0
"""The launcher replaces a template or a balancer that is frozen for so long."""

Deed = Callable[[World, random.Random], Awaitable[bool]]
"""Returns when the fault is over; False if there was nothing to do it to."""


async def inject(world: World, kind: str, seed: int) -> bool:
    """Do it, and write down from when to when it lasted."""
    began_at = time.monotonic()
    has_happened = await FAULTS[kind](world, random.Random(seed))
    if has_happened:
        world.journal.append("fault", kind=kind, began_at=began_at, ended_at=time.monotonic())
    return has_happened


# --- signals ------------------------------------------------------------------------------------


async def kill_worker(world: World, dice: random.Random) -> bool:
    return _kill_one_of(world.cluster.workers(), dice)


def _kill_one_of(pids: list[int], dice: random.Random) -> bool:
    return bool(pids) and _kill(dice.choice(pids))


def _kill(pid: int) -> bool:
    with held(pid) as target:
        return target.send(signal.SIGKILL)


async def kill_balancer(world: World, dice: random.Random) -> bool:
    """Kill the balancer while a call runs."""
    if world.cluster.balancer() is not None:
        await world.begin(request_kinds.lasting(dice))
    balancer = world.cluster.balancer()
    if balancer is None:
        return False
    if has_happened := _kill(balancer):
        record_cut(world.journal, BALANCER_KILLED)
        await until(lambda: world.cluster.balancer() not in (None, balancer), PATIENCE_S)
    return has_happened


async def stop_worker(world: World, dice: random.Random) -> bool:
    workers = world.cluster.workers()
    return bool(workers) and await _freeze(world, dice.choice(workers), dice.uniform(0.1, 4.0))


async def stop_balancer(world: World, dice: random.Random) -> bool:
    balancer = world.cluster.balancer()
    return balancer is not None and await _freeze(world, balancer, _freeze_s(dice))


def _freeze_s(dice: random.Random) -> float:
    """Return the length of a freeze, which at times gets the process replaced."""
    return REPLACED_AFTER_S if dice.random() < 0.25 else dice.uniform(0.1, 2.0)


async def _freeze(world: World, pid: int, seconds: float) -> bool:
    if pid in world.frozen:
        return False  # the end of one freeze would end the other one, too
    world.frozen.add(pid)
    with held(pid) as target:
        has_happened = target.send(signal.SIGSTOP)
        try:
            if has_happened:
                began_at = time.monotonic()
                await asyncio.sleep(seconds)
                world.journal.append(
                    "freeze", pid=pid, began_at=began_at, ended_at=time.monotonic()
                )
        finally:
            target.send(signal.SIGCONT)
            world.frozen.remove(pid)
    return has_happened


# --- the template of --preload ------------------------------------------------------------------


def _in_turn(deed: Deed) -> Deed:
    """Let the template load before each fault. After five kills while it loads the launcher gives
    it up, and the rest of the run would test a cluster without one."""

    async def take_turn(world: World, dice: random.Random) -> bool:
        if world.is_breaking_template.locked():
            return False
        async with world.is_breaking_template:
            before = set(world.cluster.templates())
            await asyncio.sleep(TEMPLATE_LOAD_S)
            return not before.isdisjoint(world.cluster.templates()) and await deed(world, dice)

    return take_turn


async def kill_template(world: World, dice: random.Random) -> bool:
    return _kill_one_of(world.cluster.templates(), dice)


async def stop_template(world: World, dice: random.Random) -> bool:
    templates = world.cluster.templates()
    seconds = _freeze_s(dice)
    return bool(templates) and await _freeze(world, dice.choice(templates), seconds)


async def kill_loading(world: World, dice: random.Random) -> bool:
    """Kill the template, and then its replacement before that has had the time to load.

    During a reload there are two templates. Both are killed, because the old one is not replaced.
    """
    old = world.cluster.templates()

    def new() -> list[int]:
        return [pid for pid in world.cluster.templates() if pid not in old]

    killed = [pid for pid in old if _kill(pid)]
    if not killed or not await until(lambda: bool(new()), PATIENCE_S):
        return False
    await asyncio.sleep(dice.uniform(0.0, 0.1))
    return _kill_one_of(new(), dice)


async def kill_forking(world: World, dice: random.Random) -> bool:
    """Kill a worker, and then the template while that forks the replacement."""
    templates = world.cluster.templates()
    if not templates:
        return False
    with held(templates[0]) as template:
        template.send(signal.SIGSTOP)  # so the request for the fork waits, and its time is known
        has_happened = await kill_worker(world, dice)
        await asyncio.sleep(0.15)
        template.send(signal.SIGCONT)
        time.sleep(dice.uniform(0.0, FORK_S))  # the event loop is not exact enough
        template.send(signal.SIGKILL)
    return has_happened


# --- the whole cluster --------------------------------------------------------------------------


async def kill_launcher(world: World, dice: random.Random) -> bool:
    """Kill the launcher while a call runs, and start the cluster again."""
    async with world.is_changing:
        await world.begin(request_kinds.lasting(dice))
        balancer = world.cluster.balancer()
        world.cluster.launcher.kill()
        record_cut(world.journal, LAUNCHER_KILLED)
        world.cluster.launcher.wait()
        world.cluster.start_again()
        # The old balancer outlives its launcher for a moment, and may still answer.
        await until(lambda: balancer is None or not any(arguments_of(balancer)), PATIENCE_S)
        await world.wait_until_serving()
    return True


async def drain(world: World, dice: random.Random) -> bool:
    async with world.is_changing:
        await world.stop_cluster()
        world.cluster.start_again()
        await world.wait_until_serving()
    return True


async def take_descriptors(world: World, dice: random.Random) -> bool:
    """Leave the balancer hardly any descriptors, and use them up."""
    balancer = world.cluster.balancer()
    if balancer is None:
        return False
    host, _, port = world.cluster.address.removeprefix("tcp://").partition(":")
    with held(balancer) as target, contextlib.ExitStack() as stack:
        has_happened = target.limit_descriptors(SPARE_DESCRIPTORS)
        for _ in range(IDLE_CONNECTIONS):
            connection = stack.enter_context(socket.socket())
            connection.setblocking(False)
            connection.connect_ex((host, int(port)))
        await asyncio.sleep(dice.uniform(0.2, 0.6))
        target.free_descriptors()
    return has_happened


async def turn_deaf(world: World, dice: random.Random) -> bool:
    """Leave the log unread, while there is much to be written."""
    world.cluster.is_heard = False
    chatter = asyncio.create_task(world.ask(request_kinds.chatter(dice)))
    try:
        await asyncio.sleep(dice.uniform(0.5, 2.0))
    finally:
        world.cluster.is_heard = True
    await chatter
    return True


# --- the network --------------------------------------------------------------------------------


async def delay(world: World, dice: random.Random) -> bool:
    world.proxy.latency_s = dice.uniform(0.005, 0.1)
    await asyncio.sleep(dice.uniform(0.2, 1.5))
    world.proxy.latency_s = 0.0
    return True


async def slice_up(world: World, dice: random.Random) -> bool:
    world.proxy.is_slicing = True
    await asyncio.sleep(dice.uniform(0.2, 1.5))
    world.proxy.is_slicing = False
    return True


async def reset(world: World, dice: random.Random) -> bool:
    world.proxy.reset()
    record_cut(world.journal, BOTH_ENDS)
    return True


async def cut(world: World, dice: random.Random) -> bool:
    """Reset the proxy's connections while a call runs."""
    await world.begin(request_kinds.lasting(dice), via_proxy=True)
    return await reset(world, dice)


async def cut_unnoticed(world: World, dice: random.Random) -> bool:
    """Reset only the clients' ends while a call runs. So the balancer gets the call again while it
    still holds the first connection."""
    await world.begin(request_kinds.lasting(dice), via_proxy=True)
    world.proxy.reset(unnoticed_s=dice.uniform(0.3, 3.0))
    record_cut(world.journal, CLIENT_END)
    return True


async def swallow(world: World, dice: random.Random) -> bool:
    """Nothing comes through; then all of it does, or the connections are cut."""
    world.proxy.freeze()
    await asyncio.sleep(dice.uniform(0.1, 2.5))
    if dice.random() < 0.5:
        await reset(world, dice)
    world.proxy.thaw()
    return True


# --- clients and what they ask for --------------------------------------------------------------


async def kill_client(world: World, dice: random.Random) -> bool:
    if not world.clients:
        return False
    world.kill_client(*dice.choice(sorted(world.clients)))
    return True


def asking(request: Callable[[random.Random], Request]) -> Deed:
    async def ask(world: World, dice: random.Random) -> bool:
        await world.ask(request(dice), via_proxy=dice.random() < 0.5)
        return True

    return ask


TEMPLATE_FAULTS: dict[str, Deed] = {
    "kill-template": _in_turn(kill_template),
    "stop-template": _in_turn(stop_template),
    "kill-loading": _in_turn(kill_loading),
    "kill-forking": _in_turn(kill_forking),
}
"""These need a cluster with ``--preload``."""
LANE_FAULTS: dict[str, Deed] = {"endless-wait": asking(request_kinds.endless_wait)}
"""These need a cluster with ``--concurrency``."""
REQUEST_FAULTS: dict[str, Deed] = {
    **LANE_FAULTS,
    "crash": asking(request_kinds.crash),
    "hang": asking(request_kinds.hang),
    "leak": asking(request_kinds.leak),
    "empty": asking(request_kinds.empty),
    "garbage": asking(request_kinds.garbage),
    "large": asking(request_kinds.large),
    "slow": asking(request_kinds.slow),
    "raise": asking(request_kinds.raising),
    "chatter": asking(request_kinds.chatter),
}
"""These are requests, and last until their outcome."""
FAULTS: dict[str, Deed] = {
    **TEMPLATE_FAULTS,
    **REQUEST_FAULTS,
    "kill": kill_worker,
    "stop": stop_worker,
    "kill-balancer": kill_balancer,
    "stop-balancer": stop_balancer,
    "kill-launcher": kill_launcher,
    "drain": drain,
    "reload": reload,
    "descriptors": take_descriptors,
    "deaf": turn_deaf,
    "latency": delay,
    "slices": slice_up,
    "reset": reset,
    "cut": cut,
    "cut-unnoticed": cut_unnoticed,
    "blackhole": swallow,
    "kill-client": kill_client,
}
