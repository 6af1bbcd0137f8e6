"""The model's rules for a request that has lost a worker, in worlds without lanes.

1. A suspect gets a worker only while less than a third of the pool is *at risk*: being replaced, or
   running another suspect.
2. A slot has *crashed* if a worker has died there during a request, and none has replied since. It
   is *broken* after two such deaths that no suspect explains. A request avoids these slots while a
   better one is up or starting.

Unlike the core, the model keeps no counts of the workers. It looks at all of them each time.
"""

from typing import TYPE_CHECKING

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core import events as ev
from tests.faults.simulation.records.records import Availability, OpenRequest, State, Worker
from tests.faults.simulation.records.worker_table import WorkerTable

if TYPE_CHECKING:
    from tests.faults.simulation.records.core_model import CoreModel

BROKEN_FROM = 2
_IN_ROTATION = State.IDLE, State.BUSY


def is_below_a_third(at_risk: int, size: int) -> bool:
    return not at_risk or 3 * at_risk < size


def can_spare(table: WorkerTable, pool: str) -> bool:
    """Whether the pool may take a suspect. Broken slots are left out, unless all have crashed."""
    at_risk = size = 0
    ignores_broken = _has_sound_slot(table, pool)
    for slot in table.slots[pool]:
        if ignores_broken and _is_broken(table, slot):
            continue
        worker = table.workers.get(slot)
        if worker is None or worker.state in (State.CONNECTING, State.OVERDUE):
            is_replaced = slot in table.has_served and not table.is_static(slot)
            at_risk, size = at_risk + is_replaced, size + is_replaced
        else:
            at_risk += worker.attempt is not None and worker.attempt.has_suspect
            size += worker.state in _IN_ROTATION
    return is_below_a_third(at_risk, size)


def is_held(table: WorkerTable, request: OpenRequest, pool: str) -> bool:
    return request.is_suspect and not can_spare(table, pool)


def _has_sound_slot(table: WorkerTable, pool: str) -> bool:
    return any(slot not in table.crashed for slot in table.slots[pool])


def _is_broken(table: WorkerTable, slot: str) -> bool:
    return table.crashed.get(slot, 0) >= BROKEN_FROM


def avoided_slots(table: WorkerTable, request: OpenRequest) -> frozenset[str]:
    """Return the slots that the request avoids at present."""
    if not (request.deaths or request.is_suspect):
        return frozenset()
    doubted = {slot for slot in table.crashed if request.deaths > 1 or _is_broken(table, slot)}
    for pool in table.slots.keys() - request.excluded_pools if doubted else ():
        coming = [s for s in table.slots[pool] if s in table.workers or not table.is_static(s)]
        if {*coming, *table.spares.slots_of(pool)} - doubted - request.failed_slots:
            return frozenset(doubted)
    return frozenset()


def restricted_availability(model: CoreModel, request: OpenRequest, known: str) -> str:
    """Return the availability for a request that is a suspect or avoids slots. ``known`` is that of
    the workers which it does not avoid."""
    table = model.worker_table
    workers = [
        table.workers[slot]
        for pool, slots in model.pools_of(request)
        for slot in slots
        if slot in table.workers and slot not in request.failed_slots
        if pool not in request.excluded_pools
    ]
    wanted = [one for one in workers if one.id.slot not in request.excluded_slots]
    if known is Availability.IDLE:
        pool = next(one.pool for one in wanted if one.state is State.IDLE)
        return Availability.HELD if is_held(table, request, pool) else known
    if known is Availability.BUSY:
        return known
    if any(one.state in _IN_ROTATION for one in workers):
        return Availability.HELD
    if any(_is_last_resort(table, request, one) for one in wanted):
        return Availability.EJECTED
    if workers:
        return Availability.ALIVE
    exclusion = request.failed_slots, request.excluded_pools
    return table.availability(exclusion, model.pools_of(request), lambda _: False)


def _is_last_resort(table: WorkerTable, request: OpenRequest, worker: Worker) -> bool:
    return worker.state is State.EJECTED and not is_held(table, request, worker.pool)


def note_death(model: CoreModel, event: ev.WorkerLost) -> None:
    """Note what a worker's death says about its slot, and about the requests that it has run."""
    table, slot = model.worker_table, event.worker.slot
    if table.released is None or event.is_silent or event.undelivered:
        return
    held = filter(None, map(model.open_requests.get, table.released.requests))
    requests = [one for one in held if one.attempt_at(event.worker) is not None]
    if requests and slot in table.slots[table.released.pool]:
        is_explained = all(one.is_suspect or _has_died_in(one, slot) for one in requests)
        table.crashed[slot] = table.crashed.get(slot, 0) + (not is_explained)
    for request in requests if event.is_crash or event.is_over_memory else ():
        has_sound = any(
            _has_sound_slot(table, p) for p in table.slots.keys() - request.closed_pools
        )
        request.has_crashed |= not (has_sound and _is_broken(table, slot))


def _has_died_in(request: OpenRequest, slot: str) -> bool:
    return any((one.worker, one.why) == (slot, AttemptFailure.DIED) for one in request.failed)
