"""What all parts of one simulated world share: the virtual clock, the tape and the core's mail."""

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import replace
from enum import StrEnum
from heapq import heappop, heappush

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.events import Event, WorkerLost
from tests.faults.simulation.tape import Tape, Track

START_AT = 1_000.0


class End(StrEnum):
    """How a process can end, other than by a kill from outside."""

    CRASH = "ended by itself"
    OVER_MEMORY = "over memory"


class World:
    """A schedule of callbacks in virtual time. The clock jumps from one callback to the next."""

    def __init__(self, tape: Tape, grid_s: float) -> None:
        self.now = START_AT
        self.mail: deque[Event] = deque()
        """The events that wait for the core, in order."""
        self.is_quiet = False
        """True once no new faults may begin."""
        self.faults: Counter[str] = Counter()
        self.executions: Counter[RequestId] = Counter()
        """How often a handler really began with a request that it did not decline."""
        self.runs_in: Counter[tuple[RequestId, str]] = Counter()
        """Like ``executions``, but for each request and pool."""
        self._tape = tape
        self._grid_s = grid_s
        self._happenings: list[tuple[float, int, Callable[[], None]]] = []
        self._order = 0
        self._ends = tape.track("ends", is_apart=True, salt="ends")
        self._share_of_crashes = self._ends.choice((0.0, 0.5, 0.9))

    def track(self, name: str) -> Track:
        return self._tape.track(name, self._grid_s)

    def with_end(self, loss: WorkerLost) -> WorkerLost:
        """Draw how the process has ended: by a kill, by itself, or at its memory limit."""
        if not self._ends.chance(self._share_of_crashes):
            return loss
        is_over_memory = self._ends.chance(0.2)
        self.faults[End.OVER_MEMORY if is_over_memory else End.CRASH] += 1
        return replace(loss, is_crash=not is_over_memory, is_over_memory=is_over_memory)

    def later(self, delay_s: float, happening: Callable[[], None]) -> None:
        self.at(self.now + delay_s, happening)

    def at(self, when: float, happening: Callable[[], None]) -> None:
        self._order += 1
        heappush(self._happenings, (when, self._order, happening))

    def note_execution(self, request: RequestId, pool: str) -> None:
        self.executions[request] += 1
        self.runs_in[request, pool] += 1

    def next_at(self) -> float | None:
        return self._happenings[0][0] if self._happenings else None

    def advance(self, until: float) -> None:
        """Move the clock to ``until``, and run each callback that is due at its own time."""
        while self._happenings and self._happenings[0][0] <= until:
            at, _, happening = heappop(self._happenings)
            self.now = max(self.now, at)
            happening()
        self.now = max(self.now, until)
