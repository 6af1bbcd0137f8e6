"""The core looks only at what an event has changed. This checks that it has overlooked nothing."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation.records.records import Violation


def check_nothing_was_skipped(dispatcher: Dispatcher, now: float) -> None:
    """Have the core schedule all waiting requests again. That must change no queue and no timer."""
    due_at = dispatcher.next_deadline()
    if due_at is not None and due_at <= now:
        return  # the core is behind its timers, and will change in the next step anyway
    if not len(dispatcher.queue) and all(pool.serving for pool in dispatcher.pools):
        if any(pool.outage_since is not None for pool in dispatcher.pools):
            raise Violation("skipped work", "the end of an outage was not noted")
        return
    before = _waits_of(dispatcher)
    with _keeping_turns(dispatcher):
        dispatcher.pools.must_reschedule = True
        dispatcher._serve_waiting_requests(now)
        after = _waits_of(dispatcher)
        if after != before and (changed := {*before} ^ {*after}):
            raise Violation("skipped work", f"{changed - {*before}} replaces {changed - {*after}}")


@contextmanager
def _keeping_turns(dispatcher: Dispatcher) -> Iterator[None]:
    """Undo the side effects of scheduling again, so that the check does not alter the world. It may
    reorder the turns of clients, and makes the core's bounds of the waiting requests exact."""
    queue, pools, scheduler = dispatcher.queue, dispatcher.pools, dispatcher._scheduler
    others = dict(queue.places), pools.avoided_max, scheduler._has_keys
    turns = [
        (part, _copied(part.clients), _copied(part._further)) for part in {*queue.places.values()}
    ]
    yield
    queue.places, pools.avoided_max, scheduler._has_keys = others
    for part, clients, further in turns:
        part.clients, part._further = clients, further


def _copied(table: dict[Any, Any]) -> dict[Any, Any]:
    return {key: value.copy() for key, value in table.items()}


def _waits_of(dispatcher: Dispatcher) -> list[tuple[object, ...]]:
    """Return where each request waits, why and until when, and all timers and pending actions."""
    core, queue, suspects = dispatcher._core, dispatcher.queue, dispatcher._suspects
    facts: list[tuple[object, ...]] = [("action", repr(action)) for action in core.actions]
    facts += [("outage", pool.name, pool.outage_since) for pool in core.pools]
    if not len(queue):
        return facts
    for id in sorted([*queue.places, *queue._aside]):
        request = core.open_requests[id]
        lines = (pool for pool, line in suspects._lines.items() if request in line)
        place = queue.places.get(id) or next(lines, None)
        awaited = request.placement.affinity and request.placement.affinity.awaited_slot
        facts.append((id, place, request.wait_log[-1:], request.deadline, awaited))
    return facts + [(at, timer.event) for at, _, timer in core.timers._heap if timer.event]
