"""How a simulated process works on a batch: one request after another, or all of them at once."""

from collections import deque
from typing import TYPE_CHECKING

from balancer.protocol.vocabulary import Batching, Outcome, WorkerReply
from balancer.router.core.actions import Forward, ForwardBatch
from balancer.router.core.events import BatchReplied, ReplyArrived
from tests.faults.simulation.worlds.scenario import Behaviour, Fault
from tests.faults.simulation.worlds.tasks import Reply, mark_of, reply_of
from tests.faults.simulation.worlds.world import World

if TYPE_CHECKING:
    from tests.faults.simulation.worlds.processes import Process

_DEADLY = (Behaviour.DIES_BEFORE, Behaviour.DIES_DURING, Behaviour.DIES_AFTER)


class BatchWork:
    """The work of one process on one batch. A behaviour is drawn for each request."""

    def __init__(self, process: Process, task: ForwardBatch, world: World) -> None:
        self._process = process
        self._task = task
        self._world = world
        self._track = world.track(task.worker.slot)
        self._left = deque(task.forwards)
        self._begun_at = world.now
        self._replies: list[WorkerReply] = []
        self._is_garbled = False
        self._dies_after = False

    def begin(self) -> None:
        if self._process.batching is Batching.WHOLE:
            self._do_all()
        else:
            self._do_next()

    # --- one after another --------------------------------------------------------------------

    def _do_next(self) -> None:
        """Begin with the next request, or reply when there is none left."""
        if not self._process.has_in_hand(self._task) or self._process.waits_for_thaw(self._do_next):
            return
        while self._left and self._world.now > self._left[0].expires_at:
            self._refuse(self._left.popleft())
        if not self._left:
            self._reply()
            return
        one = self._left.popleft()
        behaviour = self._process.take_up(one)
        if behaviour is Behaviour.HANGS:
            return
        if behaviour in _DEADLY and (behaviour is not Behaviour.DIES_AFTER or self._left):
            self._world.later(self._track.steps_s(0, 2), self._process.die)
            return
        self._note(one, behaviour)
        self._world.later(self._takes_s(one, behaviour), self._do_next)

    # --- all at once --------------------------------------------------------------------------

    def _do_all(self) -> None:
        behaviours: list[Behaviour] = []
        takes_s = 0.0
        for one in self._task.forwards:
            if self._world.now > one.expires_at:
                self._refuse(one)
                continue
            behaviour = self._process.take_up(one)
            behaviours.append(behaviour)
            self._note(one, behaviour)
            takes_s = max(takes_s, self._takes_s(one, behaviour))
        if Behaviour.HANGS in behaviours:
            return
        if Behaviour.DIES_BEFORE in behaviours or Behaviour.DIES_DURING in behaviours:
            self._world.later(self._track.steps_s(0, 2), self._process.die)
        else:
            self._world.later(takes_s, self._reply)

    # --- replies ------------------------------------------------------------------------------

    def _takes_s(self, one: Forward, behaviour: Behaviour) -> float:
        """Return how long the request takes. Most take no time, because otherwise hardly any batch
        would finish before its timeout."""
        is_usual = behaviour not in (Behaviour.NEAR_TIMEOUT, Behaviour.LATE)
        if is_usual and (self._world.is_quiet or not self._track.chance(0.3)):
            return 0.0
        return self._process.takes_s(one, behaviour)

    def _refuse(self, one: Forward) -> None:
        self._note(one, Behaviour.EXPIRED)
        self._world.faults[Behaviour.EXPIRED] += 1

    def _note(self, one: Forward, behaviour: Behaviour) -> None:
        """Add the reply to this request to those that are sent when the batch is done."""
        outcome, status = self._process.outcome_of(behaviour)
        if outcome is Outcome.GARBLED and self._track.chance(0.5):
            self._is_garbled = True
        self._dies_after = self._dies_after or behaviour is Behaviour.DIES_AFTER
        self._replies.append(reply_of(one.request, self._process.worker, outcome, status))

    def _reply(self) -> None:
        if not self._process.has_in_hand(self._task) or self._process.waits_for_thaw(self._reply):
            return
        if self._is_garbled:
            garbled = [mark_of(reply) for reply in self._replies]
            self._replies = [WorkerReply(Outcome.GARBLED, value=value) for value in garbled]
        if self._dies_after:
            self._process.reply_and_die(self._task, self._event())
        else:
            self._process.finish(self._task, self._event())

    def _event(self) -> Reply:
        """Return the event that brings the replies to the core. By chance, their number is
        wrong."""
        worker, replies = self._process.worker, tuple(self._replies)
        if not self._world.is_quiet and self._process.is_drawn(Fault.MISCOUNTED, 0.6):
            odd: tuple[Reply, ...] = (
                BatchReplied(worker, replies[:-1]),
                BatchReplied(worker, (*replies, replies[-1])),
                ReplyArrived(worker, replies[0]),
            )
            return self._track.choice(odd)
        took_s = self._track.choice((None, self._world.now - self._begun_at, 0.0))
        return BatchReplied(worker, replies, took_s)
