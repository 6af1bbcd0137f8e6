"""Describe a played world for a reader: its unusual settings, its events, and the verdict."""

from collections.abc import Iterator
from dataclasses import fields

from balancer.protocol.vocabulary import Batching, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Event
from tests.faults.simulation.shrinking import RUNS_MAX, Cost, Shrinker
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.tape import Recording, Tape, to_text
from tests.faults.simulation.worlds.scenario import Scenario, draw
from tests.faults.simulation.worlds.world import START_AT
from tests.faults.simulation.worlds.worlds import replay
from tests.support.core.story import say

_LINES_MAX = 80


def kind_of(error: Exception | None) -> str | None:
    """Return the broken promise, or else the error's type. Two errors of the same kind count as the
    same failure."""
    return getattr(error, "promise", None) or (type(error).__name__ if error else None)


def shortest(
    result: Result, core: type[Dispatcher] = Dispatcher, runs_max: int = RUNS_MAX
) -> Result:
    """Shrink the result's tape with at most ``runs_max`` replays. Return the result of the simplest
    tape that fails in the same way."""
    kind = kind_of(result.error)

    def retry(recording: Recording) -> tuple[Cost, Recording] | None:
        again = replay(recording, core)
        return (_cost(again), again.recording) if kind_of(again.error) == kind else None

    shrinker = Shrinker(_cost(result), result.recording, retry, runs_max)
    return replay(shrinker.run(), core)


def _cost(result: Result) -> Cost:
    return result.requests + result.faults.total(), len(result.scenario.slots)


def tell(result: Result) -> Iterator[str]:
    """Yield the lines of the report: the settings, the events, the verdict, and the command that
    replays the tape."""
    yield from _setting(result.scenario)
    lines = list(_happenings(result))
    if len(lines) > _LINES_MAX:
        yield f"... {len(lines) - _LINES_MAX} lines before"
    yield from lines[-_LINES_MAX:]
    faults = ", ".join(f"{name} {count}" for name, count in result.faults.items() if count)
    yield f"{result.requests} requests; faults: {faults or 'none'}"
    if result.error is None:
        yield f"no promise broken; {dict(result.outcomes)}"
    else:
        yield f"{type(result.error).__name__}: {result.error}"
    yield f"replay it with: python -m tests.faults.simulation --tape '{to_text(result.recording)}'"


def _setting(scenario: Scenario) -> Iterator[str]:
    plain = draw(Tape().track("scenario"))
    for owner, simple in ((scenario, plain), (scenario.limits, plain.limits)):
        for name in (field.name for field in fields(owner)):
            value = getattr(owner, name)
            if name not in ("limits", "faults") and value != getattr(simple, name):
                yield f"{name} = {value}"


def _happenings(result: Result) -> Iterator[str]:
    for now, event, actions in result.trace:
        if event is not None or actions:
            yield f"{now - START_AT:9.3f}  {_say_event(event)}"
        yield from (f"{'':11}{say(action)}" for action in actions)


def _say_event(event: Event | None) -> str:
    match event:
        case None:
            return "time passes"
        case ev.ReplyArrived(worker, reply):
            return f"{reply.outcome} from {_name(worker)}"
        case ev.BatchReplied(worker, replies):
            return f"{', '.join(reply.outcome for reply in replies)} from {_name(worker)}"
        case ev.WorkerConnected(worker):
            return f"WorkerConnected {_name(worker)}"
        case ev.WorkerReady(worker) if event.lanes > 1:
            return f"WorkerReady {_name(worker)} ({event.lanes} lanes)"
        case ev.WorkerReady(worker, batching):
            knows = "" if batching is Batching.NONE else f" ({batching} of a batch)"
            return f"WorkerReady {_name(worker)}{knows}"
        case ev.WorkerLost(worker, cause, undelivered):
            cause += ", crashed" * event.is_crash + ", over memory" * event.is_over_memory
            return f"WorkerLost {_name(worker)} ({cause}{', undelivered' * undelivered})"
        case _:
            return str(event)


def _name(worker: WorkerId) -> str:
    return f"{worker.slot}#{worker.incarnation}" + (f".{worker.lane}" if worker.lane else "")
