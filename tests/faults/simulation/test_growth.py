"""The cost of an event depends on what it changes, and not on the size of the cluster.

The cost is the number of Python lines that the core runs, which is the same on every machine.
"""

import sys
from functools import partial
from itertools import count

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, Forward, Kill, Refuse
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.mutants.planting import planted
from tests.faults.mutants.table import Mutant
from tests.faults.simulation.worlds.worlds import play

ANSWER = WorkerReply(Outcome.ANSWER, 200, b"\x01")
NONE = WorkerReply(Outcome.NOTHING)


class Core:
    """A core with one pool. It knows which workers have a request, and how requests have ended."""

    def __init__(self, workers, *, are_up=True, are_ours=True, lanes=1):
        limits = Limits(
            try_timeout_s=10.0, queue_limit=10**6, client_limit=10**6, sticky_wait_s=0.05
        )
        self.dispatcher = Dispatcher(limits, ["pool"])
        self.slots = [f"w{number}" for number in range(workers)]
        self.now, self.ids = 1000.0, count(1)
        self.busy, self.answered, self.refused = {}, 0, 0
        self.killed = []
        for slot in self.slots:
            self.step(ev.SlotAdded(slot, "pool", are_ours))
        for worker in self.generation(1) if are_up else ():
            self.step(ev.WorkerConnected(worker))
            self.step(ev.WorkerReady(worker, lanes=lanes))

    def generation(self, number):
        return [WorkerId(slot, number) for slot in self.slots]

    def step(self, event):
        self.now += 1e-6
        self._note(self.dispatcher.step(event, self.now))

    def wait(self, seconds):
        self.now += seconds
        self._note(self.dispatcher.expire(self.now))

    def _note(self, actions):
        for action in actions:
            if isinstance(action, Forward):
                self.busy[action.worker] = True
            elif isinstance(action, Kill):
                self.killed.append(action.worker)
            self.answered += isinstance(action, Answer)
            self.refused += isinstance(action, Refuse)

    def send(self, requests, *, have_keys=False, **wishes):
        for _ in range(requests):
            number = next(self.ids)
            key = f"key {number}" if have_keys else None
            self.step(ev.RequestArrived(number, b"client %d" % (number % 8), key=key, **wishes))

    def end_killed(self):
        while self.killed:
            self.step(ev.WorkerLost(self.killed.pop()))

    def reply(self, worker, reply=ANSWER):
        del self.busy[worker]
        self.step(ev.ReplyArrived(worker, reply))


# Each scene prepares a core, yields, and then plays the part that is counted.


def kill_all(workers, queue, lanes=1, **wishes):
    core = Core(workers, lanes=lanes)
    core.send(workers * lanes)
    core.send(queue, **wishes)
    yield
    for worker in core.generation(1):
        core.step(ev.WorkerLost(worker))
    assert core.dispatcher.open_requests == workers * lanes + queue


def all_connect(workers, queue, are_ours=True, lanes=1, **wishes):
    core = Core(workers, are_up=False, are_ours=are_ours)
    core.send(queue, **wishes)
    yield
    for worker in core.generation(1):
        core.step(ev.WorkerConnected(worker))
    for worker in core.generation(1):
        core.step(ev.WorkerReady(worker, lanes=lanes))
        core.send(lanes, **wishes)  # keep the queue as long as it was
    assert len(core.dispatcher.queue) >= queue
    assert core.busy


def rolling_restart(workers, queue, **wishes):
    core = Core(workers)
    core.send(workers)
    core.send(queue, **wishes)
    core.wait(0.1)
    yield
    for old, new in zip(core.generation(1), core.generation(2), strict=True):
        core.wait(0.005)
        core.step(ev.WorkerConnected(new, True))
        core.step(ev.WorkerReady(new))
        core.reply(old)
        core.send(1, **wishes)
    assert core.answered == workers
    assert len(core.dispatcher.queue) >= queue


def all_return_none(workers, queue):
    """Each of ten requests is declined by every worker, so the attempts alone grow tenfold."""
    core = Core(workers)
    yield
    core.send(10)
    while core.busy:
        core.reply(next(iter(core.busy)), NONE)
    assert core.refused == 10


def all_hang(workers, queue):
    """All attempts time out, each at its own instant, and the workers are killed."""
    core = Core(workers)
    for _ in range(workers):
        core.send(1)
        core.wait(1 / workers)
    core.send(queue)
    core.wait(8.5)
    yield
    for _ in range(4 * workers):
        core.wait(1 / workers)
    assert not any(pool.serving for pool in core.dispatcher.pools)


def killed_workers_end(workers, queue):
    core = Core(workers)
    core.send(workers)
    core.wait(10.1)
    yield
    core.end_killed()
    assert len(core.dispatcher.queue) + core.refused == workers


def requests_beside_suspects(workers, queue):
    """Half of the workers have timed out, and a hundred ordinary requests follow."""
    core = Core(workers)
    core.send(workers // 2)
    core.wait(10.1)
    core.end_killed()
    yield
    for _ in range(100):
        core.send(1)
        core.reply(next(reversed(core.busy)))
    assert core.answered == 100
    assert len(core.dispatcher.queue) >= workers // 4


def requests_for_empty_lanes(workers, queue):
    core = Core(workers, lanes=4)
    yield
    for _ in range(100):
        core.send(1)
        core.reply(next(iter(core.busy)))


def slots_are_added(workers, queue):
    core = Core(1, are_up=False)
    core.send(queue)
    yield
    for number in range(workers):
        core.step(ev.SlotAdded(f"new{number}", "pool"))


def lines_of(scene):
    lines = count()

    def trace(*_):
        next(lines)
        return trace

    next(scene)
    before = sys.gettrace()
    sys.settrace(trace)
    try:
        next(scene, None)
    finally:
        sys.settrace(before)
    return next(lines)


SCENES = {
    "kill all": (kill_all, 15),
    "kill all, map": (partial(kill_all, is_item=True), 15),
    "kill all, lanes": (partial(kill_all, lanes=4), 15),
    "all connect": (all_connect, 15),
    "all connect, map": (partial(all_connect, is_item=True), 15),
    "all connect, remote": (partial(all_connect, are_ours=False, is_item=True), 15),
    "all connect, lanes": (partial(all_connect, lanes=4), 15),
    "rolling restart": (rolling_restart, 15),
    "rolling restart, keys": (partial(rolling_restart, have_keys=True), 25),
    "all return None": (all_return_none, 25),
    "all hang": (all_hang, 25),
    "killed workers end": (killed_workers_end, 11),
    "requests beside suspects": (requests_beside_suspects, 1.5),
    "requests for empty lanes": (requests_for_empty_lanes, 1.5),
}


@pytest.mark.parametrize(("scene", "growth_max"), SCENES.values(), ids=SCENES)
def test_the_cost_of_ten_times_the_workers(scene, growth_max):
    assert lines_of(scene(300, 100)) <= growth_max * lines_of(scene(30, 100))


@pytest.mark.parametrize("scene", [rolling_restart, slots_are_added])
def test_a_long_queue_adds_little(scene):
    assert lines_of(scene(100, 1000)) <= 1.5 * lines_of(scene(100, 10))


@pytest.mark.parametrize(
    ("file", "old", "new"),
    [
        ("pools/all_pools.py", "pool.serving <= self.avoided_max", "pool.serving <= 0"),
        ("scheduling/scheduler.py", "if self._has_keys else ()", "if False else ()"),
    ],
)
def test_the_simulation_notices_skipped_work(file, old, new):
    core = planted(Mutant("it", file, old, new))
    errors = (str(play(seed, core).error) for seed in range(200))
    assert any(error.startswith("skipped work") for error in errors)


@pytest.mark.parametrize(
    "seed", [624, 1898, 1999, 2067, 3608, 3723, 3875, 3992, 4283, 6357, 7782, 8296]
)
def test_rare_worlds_with_batches_lanes_and_overflow_skip_no_work(seed):
    assert play(seed).error is None
