"""The simulated worker processes: how each handles an attempt, a freeze and a lost link."""

from collections.abc import Callable
from functools import partial

from balancer.protocol.vocabulary import Batching, Outcome, RequestId, WorkerId
from balancer.router.core.actions import Forward, ForwardBatch
from balancer.router.core.events import ReplyArrived
from tests.faults.simulation.records.records import NEVER, Violation
from tests.faults.simulation.worlds.batch_work import BatchWork
from tests.faults.simulation.worlds.scenario import Behaviour, Fault, Scenario
from tests.faults.simulation.worlds.tasks import Reply, Task, forwards_of, reply_of
from tests.faults.simulation.worlds.world import World

_NO_ANSWER = {Behaviour.EMPTY, Behaviour.NOTHING, Behaviour.GARBLED, Behaviour.EXPIRED}
_OVERLOAD_JOB_S = 0.25
_EXECUTES_NOTHING = {Behaviour.DIES_BEFORE, Behaviour.EMPTY, Behaviour.EXPIRED}


class Process:
    """One worker process. It can outlive its link and get a new one. ``on_death`` is called when it
    dies."""

    def __init__(
        self,
        world: World,
        scenario: Scenario,
        worker: WorkerId,
        pool: str,
        fixed_behaviour: Behaviour | None,
        is_static: bool,
        batching: Batching,
        on_death: Callable[[Process], None],
    ) -> None:
        self.worker = worker
        """The id under which the balancer knows the process, or will once it is connected."""
        self.pool = pool
        self.fixed_behaviour = fixed_behaviour
        """What the process does with every attempt, or None if that is drawn for each attempt."""
        self.batching = batching
        """How the process handles a batch."""
        self.is_alive = True
        self.is_ready = False
        self.is_cut_off = False
        """True while the process has no link, so that its messages are lost."""
        self._world = world
        self._scenario = scenario
        self._track = world.track(worker.slot)
        self._is_static = is_static
        # In some slots the replacement fails, too.
        last_failing = {"1": 1, "4": 2}.get(worker.slot[-1], 0)
        self._is_failing = Fault.FAILING in scenario.faults and worker.incarnation <= last_failing
        self._on_death = on_death
        self._task: Task | None = None
        self._thaws_at = world.now
        self._is_leaving = False
        self._when_free: Callable[[], None] | None = None

    @property
    def is_frozen(self) -> bool:
        return self._world.now < self._thaws_at

    @property
    def is_busy(self) -> bool:
        return self._task is not None

    def hears(self, worker: WorkerId) -> bool:
        """Whether what is sent to this incarnation reaches the process."""
        return self.is_alive and not self.is_cut_off and self.worker == worker

    # --- what others do to it -----------------------------------------------------------------

    def deliver(self, task: Task) -> None:
        """Hand a task to the process. A process that has died meanwhile never sees it."""
        if not self.is_alive or self.waits_for_thaw(partial(self.deliver, task)):
            return
        if not self.hears(task.worker):
            # The link was lost. The task was lost with it, or was read just before and runs
            # although its reply cannot arrive.
            for one in forwards_of(task):
                if self._track.chance(0.5):
                    self._world.note_execution(one.request, self.pool)
            return
        self._accept(task)

    def _accept(self, task: Task) -> None:
        if self._task is not None:
            raise Violation("P3 one at a time", f"{self.worker} got {task} on top of {self._task}")
        self._task = task
        if isinstance(task, ForwardBatch):
            BatchWork(self, task, self._world).begin()
        elif self._world.now > task.expires_at:
            self._note_fault(Behaviour.EXPIRED)
            self._reply(task, Behaviour.EXPIRED)
        else:
            self._begin(task, self.take_up(task))

    def freeze(self, duration_s: float) -> None:
        self._thaws_at = self._world.now + duration_s

    def relink(self, worker: WorkerId) -> None:
        """Cut the link, which loses the reply to the current task. ``worker`` is the id that the
        process has on its next link."""
        self.worker = worker
        self.is_ready = False
        self.is_cut_off = True

    def answer_ping(self, when_free: Callable[[], None]) -> None:
        """Connect the new link. Call ``when_free`` when the process reads the first ping, which is
        after its current task."""
        self.is_cut_off = False
        self._when_free = when_free
        self._look_for_ping()

    def leave(self) -> None:
        """Finish the current task, then stop."""
        self._is_leaving = True
        if self._task is None:
            self.die()

    def die(self) -> None:
        if self.is_alive:
            self.is_alive = False
            self._on_death(self)

    # --- what it does -------------------------------------------------------------------------

    def has_in_hand(self, task: Task) -> bool:
        return self.is_alive and self._task is task

    def waits_for_thaw(self, happening: Callable[[], None]) -> bool:
        if self.is_frozen:
            self._world.later(self._thaws_at - self._world.now, happening)
        return self.is_frozen

    def _look_for_ping(self) -> None:
        if not self.is_alive or self.waits_for_thaw(self._look_for_ping):
            return
        if self._task is None and self._when_free is not None:
            when_free, self._when_free = self._when_free, None
            when_free()

    def _note_fault(self, behaviour: Behaviour) -> None:
        self._world.faults[behaviour] += 1

    def take_up(self, task: Forward) -> Behaviour:
        """Draw what the process does with this request, and count the execution if there is one."""
        behaviour = self._behaviour(task.request)
        if behaviour is not Behaviour.QUICK:
            self._note_fault(behaviour)
        if behaviour not in _EXECUTES_NOTHING:
            self._world.note_execution(task.request, self.pool)
        return behaviour

    def _behaviour(self, request: RequestId) -> Behaviour:
        scenario, track = self._scenario, self._track
        rank = scenario.pools.index(self.pool)
        if scenario.is_sorted and request % len(scenario.pools) != rank:
            return Behaviour.EMPTY
        if Fault.POISON in scenario.faults and request % 7 == 0:
            self._world.faults[Fault.POISON] += 1
            return Behaviour.HANGS if request % 2 and not self._is_static else Behaviour.DIES_DURING
        if self._is_failing:
            self._world.faults[Fault.FAILING] += 1
            return Behaviour.ERROR
        if self.fixed_behaviour is not None:
            return self.fixed_behaviour
        is_good = self._world.is_quiet or not scenario.behaviours
        if is_good or not track.chance(1 - scenario.quick_share):
            return Behaviour.QUICK
        return track.choice(scenario.behaviours)

    def _begin(self, task: Forward, behaviour: Behaviour) -> None:
        takes_s = self.takes_s(task, behaviour)
        match behaviour:
            case Behaviour.HANGS:
                pass
            case Behaviour.DIES_BEFORE | Behaviour.DIES_DURING:
                self._world.later(takes_s, self.die)
            case _:
                self._world.later(takes_s, partial(self._reply, task, behaviour))

    def takes_s(self, task: Forward, behaviour: Behaviour) -> float:
        """Return how long the process is busy with the request, unless it hangs."""
        world, track = self._world, self._track
        soon_s, expires_in_s = track.steps_s(0, 2), task.expires_at - world.now
        if Fault.OVERLOAD in self._scenario.faults and not world.is_quiet:
            soon_s += _OVERLOAD_JOB_S
        if task.expires_at == NEVER:  # the order to close a stream
            expires_in_s = self._scenario.limits.try_timeout_s
        match behaviour:
            case Behaviour.NEAR_TIMEOUT:
                return max(0.0, expires_in_s + track.choice((0, -1, 1)) * track.steps_s(1, 1))
            case Behaviour.SLOW:
                return self._scenario.limits.try_timeout_s + track.duration_s(0.25, 4.0)
            case Behaviour.LATE:
                return expires_in_s + track.duration_s(0.0, 1.5)
            case Behaviour.EMPTY if world.is_quiet:
                return 0.0  # decline at once, to leave the time to a worker that can answer
            case Behaviour.EMPTY | Behaviour.GARBLED | Behaviour.EXPIRED:
                if not world.is_quiet and track.chance(0.2):  # even these may come late
                    return expires_in_s + track.duration_s(0.0, 0.5)
        return soon_s

    def outcome_of(self, behaviour: Behaviour) -> tuple[Outcome, int]:
        """Return the outcome and the status of the reply for this behaviour."""
        if behaviour in _NO_ANSWER:
            return Outcome(behaviour.value), 200
        if behaviour is not Behaviour.ERROR and self.pool in self._scenario.mute_pools:
            return Outcome.DONE, 200
        return Outcome.ANSWER, 500 if behaviour is Behaviour.ERROR else 200

    def _reply(self, task: Forward, behaviour: Behaviour) -> None:
        if not self.has_in_hand(task) or self.waits_for_thaw(partial(self._reply, task, behaviour)):
            return
        outcome, status = self.outcome_of(behaviour)
        reply = reply_of(task.request, self.worker, outcome, status)
        took_s = None
        if task.wants_time:
            # A worker may not report its time at all, or report a wrong one.
            took_s = self._track.choice((None, 0.0, max(0.0, self.takes_s(task, behaviour))))
        event = ReplyArrived(self.worker, reply, took_s)
        if behaviour is Behaviour.DIES_AFTER:
            self.reply_and_die(task, event)
        else:
            self.finish(task, event)

    def finish(self, task: Task, event: Reply) -> None:
        """End the task and send its reply. The reply is lost if the link has changed meanwhile."""
        self._task = None
        if self.hears(task.worker):
            self._tell(event)
        if self._is_leaving:
            self.die()
        else:
            self._look_for_ping()

    def reply_and_die(self, task: Task, event: Reply) -> None:
        if self.is_drawn(Fault.LOST_REPLY, 0.5):
            self._task = None
        else:
            self.finish(task, event)
        self.die()

    def _tell(self, event: Reply) -> None:
        self._world.mail.append(event)
        if self.is_drawn(Fault.DOUBLED_REPLY, 0.3):
            again = partial(self._repeat, event)
            self._world.later(self._track.steps_s(0, 2), again)

    def _repeat(self, event: Reply) -> None:
        if self.hears(event.worker):
            self._world.mail.append(event)

    def is_drawn(self, fault: Fault, probability: float) -> bool:
        if fault not in self._scenario.faults or not self._track.chance(probability):
            return False
        self._world.faults[fault] += 1
        return True
