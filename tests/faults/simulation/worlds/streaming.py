"""Worlds in which clients take results chunk by chunk.

They are a separate kind of world, so that their draws do not change the seeds of the other kinds.
``CoreModel`` knows no streams, so these worlds have their own, simpler checks.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from random import Random

from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    END_STATUS,
    ClientId,
    Outcome,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.core.actions import (
    Action,
    Answer,
    CloseStream,
    Continue,
    Forget,
    Forward,
    ForwardBatch,
    Hedge,
    Refuse,
)
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import (
    BatchReplied,
    ChunkArrived,
    ChunkAsked,
    Event,
    ReplyArrived,
    RequestArrived,
    RequestUnreadable,
    StreamClosed,
)
from tests.faults.simulation.checks.checkers import Checkers, Rest
from tests.faults.simulation.records.core_model import arrivals_of
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.simulator import Result, Simulation
from tests.faults.simulation.tape import Tape, Track
from tests.faults.simulation.worlds.scenario import Fault, Scenario

_STREAMS_MAX = 20
_CHUNKS_MAX = 4
_FIRST_ID = 1_000_000
"""The numbers of the requests of streams begin here. Others are counted from 1."""


def play_streaming(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world of this seed with clients that take results chunk by chunk."""
    return StreamingSimulation(Tape(dice=Random(seed)), core).play()


@dataclass(slots=True)
class Stream:
    """A stream as its client sees it."""

    id: bytes
    client: ClientId
    length: int
    """How many chunks the handler yields."""
    chunks: int = 0
    worker: WorkerId | None = None
    """The worker that sent the first chunk."""


@dataclass(slots=True)
class Generator:
    """A stream as its worker has it."""

    stream: Stream
    yielded: int = 0


class StreamChecks(Checkers):
    """Checks only that each request gets one reply, and that a later chunk is never hedged."""

    def __init__(self, scenario: Scenario, executions: Counter[RequestId]) -> None:
        super().__init__(scenario, executions)
        self.open: set[RequestId] = set()
        self.further_chunks: set[RequestId] = set()
        """The requests that only the worker of their stream can answer."""

    def observe(
        self,
        now: float,
        event: Event | None,
        actions: Sequence[Action],
        *,
        open_requests: int,
        next_deadline: float | None,
        is_drained: bool,
    ) -> None:
        """Raise Violation if a request gets a second reply, or if the core has lost one."""
        if isinstance(event, ChunkAsked):
            self.open.add(event.arrival.request)
            self.further_chunks.add(event.arrival.request)
        elif isinstance(event, RequestUnreadable):
            self.open.add(event.request)
        self.open.update(arrival.request for arrival in arrivals_of(event))
        for action in actions:
            if isinstance(action, Hedge) and action.forward.request in self.further_chunks:
                raise Violation("stream", f"{action} asks a worker that does not have the stream")
            if isinstance(action, Answer | Refuse | Forget):
                if action.request not in self.open:
                    raise Violation("P1 one answer", f"{action}, and it is over")
                self.open.remove(action.request)
        if open_requests != len(self.open):
            raise Violation("P1 one answer", f"{open_requests} open, not {len(self.open)}")

    def check_at_rest(self, rest: Rest) -> None:
        """Check that no request and no timer is left."""
        if self.open or rest.next_deadline is not None:
            raise Violation("P8 bounded", f"{self.open} and {rest.next_deadline} at the end")


class StreamingSimulation(Simulation):
    """A world in which some clients ask for streams, and read on, pause, close them or leave."""

    def __init__(
        self, tape: Tape, core: type[Dispatcher], scenario: Scenario | None = None
    ) -> None:
        super().__init__(tape, core, scenario)
        self._checkers = StreamChecks(self._scenario, self._world.executions)
        self._track: Track = self._world.track("streams")
        self._sent = _FIRST_ID
        self._waiting: dict[RequestId, Stream] = {}
        """The streams whose clients wait for a chunk, by their open requests."""
        self._streams_begun: dict[RequestId, Stream] = {}
        """The streams, by their first requests."""
        self._asked: dict[WorkerId, RequestId | None] = {}
        """What each worker has to reply to; None if it is to end its stream."""
        self._generators: dict[WorkerId, Generator] = {}

    def _prepare(self) -> None:
        super()._prepare()
        self._plan_streams()

    def _plan_streams(self) -> None:
        track = self._track
        for number in track.repeat(1, _STREAMS_MAX):
            client = ClientId(b"client-%d" % track.below(self._scenario.clients))
            stream = Stream(b"%d" % number, client, track.below(_CHUNKS_MAX + 1))
            delay_s = track.duration_s(0.0, self._scenario.period_s)
            self._world.later(delay_s, partial(self._ask, stream, RequestArrived))

    # --- clients ----------------------------------------------------------------------------------

    def _ask(self, stream: Stream, kind: type[RequestArrived | ChunkAsked]) -> None:
        self._sent += 1
        request = RequestId(self._sent)
        self._waiting[request] = stream
        if kind is RequestArrived:
            self._streams_begun[request] = stream
            self._world.mail.append(RequestArrived(request, stream.client, stream=stream.id))
        else:
            self._world.mail.append(ChunkAsked(RequestArrived(request, stream.client), stream.id))

    def _take(self, answer: Answer) -> None:
        """Pass a reply to a stream's client, which then reads on, pauses or closes the stream.
        Check that all chunks come, in order and from one worker."""
        stream = self._waiting.pop(answer.request)
        if answer.reply.status == END_STATUS and stream.chunks != stream.length:
            raise Violation("stream", f"{stream} ends early")
        if answer.reply.status != CHUNK_STATUS:
            return
        worker = stream.worker = stream.worker or answer.worker
        if answer.reply.value != b"%d" % stream.chunks or worker != answer.worker:
            raise Violation("stream", f"{stream} goes on with {answer}")
        stream.chunks += 1
        self._world.faults["chunks"] += 1
        reaction = self._track.below(8)
        if reaction == 7:
            self._world.mail.append(StreamClosed(stream.client, stream.id))
        elif reaction < 6:  # else it does not read on
            delay_s = self._track.duration_s(0.0, 2.0) if reaction == 5 else 0.0
            self._world.later(delay_s, partial(self._ask, stream, ChunkAsked))
            if reaction == 4:  # it closes the stream although it has asked
                self._world.later(0.0, partial(self._close, stream))

    def _close(self, stream: Stream) -> None:
        self._world.mail.append(StreamClosed(stream.client, stream.id))

    # --- workers ----------------------------------------------------------------------------------

    def _step(self, event: Event | None) -> None:
        if isinstance(event, ReplyArrived | BatchReplied):
            event = self._reply_of(event)
            if event is None:
                return
        super()._step(event)
        for action in self.result.trace[-1][2]:
            if isinstance(action, Answer) and action.request in self._waiting:
                self._take(action)
            elif isinstance(action, Forward):
                self._begin(action)
            elif isinstance(action, ForwardBatch):
                for one in action.forwards:
                    self._begin(one)
            elif isinstance(action, Hedge):
                self._begin(action.forward)
            elif isinstance(action, Continue):
                self._continue(action.forward)
            elif isinstance(action, CloseStream):
                self._end(action.worker)

    def _begin(self, task: Forward) -> None:
        if task.worker in self._generators:
            raise Violation("P3 one at a time", f"{task}, which has a stream")
        self._asked[task.worker] = task.request

    def _continue(self, task: Forward) -> None:
        generator, stream = self._generators.get(task.worker), self._waiting[task.request]
        if generator is None or generator.stream is not stream:
            raise Violation("stream", f"{task} is for {stream}, and not for {generator}")
        self._asked[task.worker] = task.request
        self._links.forward(task)

    def _end(self, worker: WorkerId) -> None:
        if worker not in self._generators:
            raise Violation("stream", f"{worker} has none to end")
        self._asked[worker] = None
        self._sent += 1
        forever = float("inf")
        self._links.forward(Forward(worker, RequestId(self._sent), 1, forever, forever))

    def _reply_of(self, event: ReplyArrived | BatchReplied) -> Event | None:
        """Return what a worker with a stream says in place of this reply. Return None if it was not
        asked: a link would not read that."""
        worker = event.worker
        if worker not in self._asked:
            return None if worker in self._generators else event
        request = self._asked.pop(worker)
        is_good = isinstance(event, ReplyArrived) and event.reply.outcome is Outcome.ANSWER
        if isinstance(event, BatchReplied) or not is_good or event.reply.status != 200:
            self._generators.pop(worker, None)
            return event
        if request is not None and worker not in self._generators:
            stream = self._streams_begun.get(request)
            if stream is None:
                return event
            self._generators[worker] = Generator(stream)
        generator = self._generators[worker]
        if request is None or generator.yielded == generator.stream.length:
            del self._generators[worker]
            return ChunkArrived(worker, WorkerReply(Outcome.ANSWER, END_STATUS, b"\xc0"))
        chunk = b"%d" % generator.yielded
        generator.yielded += 1
        return ChunkArrived(worker, WorkerReply(Outcome.ANSWER, CHUNK_STATUS, chunk))

    def _check_at_rest(self) -> None:
        """Also check that no stream keeps its worker busy at the end."""
        super()._check_at_rest()
        held = [one for one in self._dispatcher.pools.workers() if one.assignment is not None]
        is_lasting = self._scenario.is_lasting or Fault.DRAIN in self._scenario.faults
        if held and not is_lasting:
            raise Violation("stream", f"{held} at the end")
