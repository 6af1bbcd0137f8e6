"""Worlds in which a client sends a batch of items, judged only by what its user knows:

**Each healthy item is answered. It runs again only if its worker was lost, and with ``once`` it
fails only then.** A blocked loop counts as a lost worker. ``strikes`` and the retry budget hold.

The other worlds compare the core with a model of its rules, so they cannot notice a wrong rule.
"""

from collections import deque
from dataclasses import replace
from enum import StrEnum
from functools import partial
from random import Random

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import ClientId, Reason, RequestId
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, Refuse
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation.checks.skipped_work import check_nothing_was_skipped
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.simulator import STEPS_MAX, Result
from tests.faults.simulation.tape import Tape, Track
from tests.faults.simulation.watchdog import watchdog
from tests.faults.simulation.worlds.item_cluster import (
    NOTICED_S,
    POOL,
    Harm,
    Item,
    ItemCluster,
    WorkerKind,
)
from tests.faults.simulation.worlds.scenario import draw
from tests.faults.simulation.worlds.world import START_AT, World

_GRID_S = 0.05


class Meanwhile(StrEnum):
    """What happens to the cluster during the batch, besides the harm of bad items."""

    DEATH = "death during a batch"
    RECYCLING = "recycling during a batch"
    RESTART = "restart during a batch"
    OUTAGE = "short outage during a batch"
    STOP = "stop and start during a batch"


def play_items(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world with items of this seed."""
    tape = Tape(dice=Random(seed))
    tape.track("items", is_apart=True).chance(1)  # so that a replay draws this kind of world
    return ItemSimulation(tape, core).play()


def _draw_kind(track: Track) -> WorkerKind:
    """Draw a kind of worker. A preloaded one differs only by its quick start."""
    return WorkerKind(
        lanes=track.choice((1, 1, 3, 8)),
        has_threads=track.chance(0.4),
        stops_first=track.chance(0.25),
        is_remote=track.chance(0.3),
        load_s=track.choice((0.01, 0.3, 4.0, 45.0)),
    )


def _draw_batch(track: Track, limit_s: float) -> list[Item]:
    harms = [harm for harm in Harm if track.chance(0.25)]
    # An item whose time ends before the balancer has noticed a block counts as slow itself.
    longest_s = limit_s - _GRID_S - NOTICED_S * (Harm.BLOCK in harms)
    lengths_s = [track.duration_s(_GRID_S, longest_s) for _ in track.repeat(1, 3)]
    return [
        Item(track.choice(lengths_s), track.choice(harms) if harms and track.chance(0.1) else None)
        for _ in track.repeat(1, 60)
    ]


class ItemSimulation:
    """One batch, its client, and the clusters that follow each other at the client's address."""

    def __init__(self, tape: Tape, core: type[Dispatcher]) -> None:
        self._tape, self._core = tape, core
        self._world = World(tape, _GRID_S)
        track = self._world.track("setup")
        self._kind = _draw_kind(track)
        self._slots = [f"{POOL}{number + 1}" for number in track.repeat(1, 5)]
        self._limits = Limits(has_default_limit=not track.chance(0.25), has_default_deadline=True)
        self._once = track.chance(0.3)
        self._window = track.choice((64, 64, 4))
        # A submitted call is an item only with the default timeout.
        self._sender = track.choice((b"map", b"map", b""))
        self._timeout_s = track.choice((30.0, 12.0, 4.0)) if self._sender else 30.0
        limit_s = min(self._timeout_s, self._limits.try_timeout_s)
        self._batch = _draw_batch(self._world.track("batch"), limit_s)
        self._unsent = deque(self._batch)
        self._sent: dict[RequestId, Item] = {}
        self._in_flight = 0
        slots = tuple((slot, POOL) for slot in self._slots)
        scenario = replace(draw(Tape().track("scenario")), limits=self._limits, slots=slots)
        self.result = Result(scenario, faults=self._world.faults, requests=len(self._batch))

    def play(self) -> Result:
        """Run to the end of the batch or to the first error."""
        try:
            with watchdog(self.result.trace.__len__):
                self._run()
        except MemoryError:
            raise
        except Exception as error:
            self.result.error = error
        self.result.recording = self._tape.taken()
        self.result.virtual_s = self._world.now - START_AT
        return self.result

    def _run(self) -> None:
        world = self._world
        self._start_cluster()
        self._plan_faults(world.track("meanwhile"))
        while self._unsent or self._in_flight:
            self._send()
            due = [at for at in (world.next_at(), self._dispatcher.next_deadline()) if at]
            if not (world.mail or due) or len(self.result.trace) > STEPS_MAX:
                raise Violation("a batch ends", f"{self._in_flight} items stay open; {self._kind}")
            world.advance(world.now if world.mail else min(due))
            while world.mail:
                self._step(world.mail.popleft())
            self._step(None)
            if self._dispatcher.drained:
                self._cluster.has_ended = True
                world.mail.clear()
                self._start_cluster()

    def _start_cluster(self) -> None:
        settings = {POOL: PoolSettings(stops_first=self._kind.stops_first)}
        self._dispatcher = self._core(self._limits, [POOL], settings)
        self._cluster = ItemCluster(self._world, self._kind, self._slots, self._sent)

    def _plan_faults(self, track: Track) -> None:
        work_s = sum(item.takes_s for item in self._batch) / len(self._slots) / self._kind.lanes
        for fault in [Meanwhile.DEATH, *Meanwhile]:
            if track.chance(0.3):
                delay_s = self._kind.load_s + track.duration_s(_GRID_S, work_s + 1)
                self._world.later(delay_s, partial(self._begin_fault, fault, track))

    def _begin_fault(self, fault: Meanwhile, track: Track) -> None:
        self._world.faults[fault] += 1
        match fault:
            case Meanwhile.DEATH:
                self._cluster.kill(track.choice(self._slots))
            case Meanwhile.RECYCLING:
                self._cluster.replace(track.choice(self._slots))
            case Meanwhile.RESTART:
                for number, slot in enumerate(self._slots):
                    replace_slot = partial(self._cluster.replace, slot)
                    self._world.later(number * self._kind.load_s, replace_slot)
            case Meanwhile.OUTAGE:
                self._cluster.begin_outage(track.duration_s(_GRID_S, self._timeout_s - _GRID_S))
            case Meanwhile.STOP:  # a stop promises to finish the jobs of a fifth of its time
                longest_s = max(item.takes_s for item in self._batch)
                self._world.mail.append(ev.DrainStarted(5 * longest_s + 1))

    def _send(self) -> None:
        while self._unsent and self._in_flight < self._window and not self._dispatcher.is_draining:
            number = RequestId(len(self._sent) + 1)
            self._sent[number] = self._unsent.popleft()
            self._in_flight += 1
            wishes = {"timeout_s": self._timeout_s, "once": self._once, "sender": self._sender}
            arrival = ev.RequestArrived(number, ClientId(b"client"), is_item=True, **wishes)
            self._world.mail.append(arrival)

    def _step(self, event: ev.Event | None) -> None:
        now, core = self._world.now, self._dispatcher
        actions = core.expire(now) if event is None else core.step(event, now)
        check_nothing_was_skipped(core, now)
        self.result.trace.append((now, event, actions))
        for action in actions:
            if isinstance(action, Answer | Refuse):
                self._on_reply(action)
            else:
                self._cluster.perform(action)

    def _on_reply(self, reply: Answer | Refuse) -> None:
        self._in_flight -= 1
        item = self._sent[reply.request]
        reason = reply.reason if isinstance(reply, Refuse) else None
        self.result.outcomes[reason or "answer"] += 1
        if reason is Reason.DRAINING and not (self._once and reply.may_have_run):
            self._unsent.append(item)
        elif item.harm is None:
            self._judge(item, reason, f"request {reply.request}, {item}, {self._kind}")

    def _judge(self, item: Item, reason: Reason | None, details: str) -> None:
        if item.runs > (1 if self._once else 1 + item.losses):
            raise Violation("a healthy item runs again only after a loss", details)
        # The retry after the first loss never needs the budget.
        is_over_budget = reason is Reason.RETRY_BUDGET and item.losses > 1
        is_struck_out = reason is Reason.POISONED and item.losses >= self._limits.strikes
        if reason and not (is_over_budget or is_struck_out or (self._once and item.losses)):
            raise Violation("a healthy item is answered", f"{reason}: {details}")
