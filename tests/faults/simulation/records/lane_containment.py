"""The rules of ``containment.py`` for ``LaneModel``, which keeps lower and upper bounds.

So each rule has two forms here: what it certainly forbids, and what it may forbid. A request is
*harmful* if it is a suspect in the sense of those rules.
"""

from collections.abc import Set
from typing import TYPE_CHECKING

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core import events as ev
from tests.faults.simulation.records.containment import BROKEN_FROM, is_below_a_third

if TYPE_CHECKING:
    from tests.faults.simulation.records.lane_model import LaneModel, OpenRequest, Run, Worker


class Containment:
    """Bounds for the crashes of each slot, and the workers that a request may get."""

    def __init__(self, model: LaneModel) -> None:
        self._model = model
        self._has_served: set[str] = set()
        self._crashed_min: dict[str, int] = {}
        """The slots that have certainly crashed, each with its deaths that no suspect explains."""
        self._crashed_max: dict[str, int] = {}

    # --- events -------------------------------------------------------------------------------

    def note_ready(self, slot: str) -> None:
        self._has_served.add(slot)

    def note_slot_gone(self, slot: str) -> None:
        self._has_served.discard(slot)
        self.note_reply(slot, is_certain=True)

    def note_reply(self, slot: str, *, is_certain: bool) -> None:
        self._crashed_min.pop(slot, None)
        if is_certain:
            self._crashed_max.pop(slot, None)

    def note_death(self, worker: Worker, event: ev.WorkerLost) -> None:
        """Note what a death says about the slot, and about the requests that have run there."""
        slot = worker.id.slot
        requests = [
            request
            for id, run in worker.runs.items()
            for request in self._model.requests_of(run)
            if id in request.current and (request.is_next_chunk or _has_reached(id, event))
        ]
        if not requests or event.is_silent:
            return
        if slot in self._model.slots:
            new = [one for one in requests if slot not in one.died_in]
            least = any(not one.may_be_harmful for one in new)
            most = any(not one.is_harmful for one in new)
            self._crashed_min[slot] = self._crashed_min.get(slot, 0) + least
            self._crashed_max[slot] = self._crashed_max.get(slot, 0) + most
        for request in requests if event.is_crash or event.is_over_memory else ():
            request.has_crashed |= not self._may_be_broken(slot)
            request.may_have_harmed |= not self._is_fault_of(slot, request)

    def _may_be_broken(self, slot: str) -> bool:
        return self._crashed_max.get(slot, 0) >= BROKEN_FROM

    def _is_fault_of(self, slot: str, request: OpenRequest) -> bool:
        has_sound_slot = not self._slots_for(request) <= self._crashed_max.keys()
        return has_sound_slot and self._crashed_min.get(slot, 0) >= BROKEN_FROM

    def _slots_for(self, request: OpenRequest) -> set[str]:
        model = self._model
        return {slot for pool in model.pools_for(request) for slot in model.slots_of(pool)}

    # --- slots that crash ---------------------------------------------------------------------

    def avoids(self, request: OpenRequest, slot: str) -> bool:
        """Whether the request certainly avoids the slot."""
        if not (request.deaths_min or request.is_harmful) or not request.has_only_died:
            return False
        if slot not in _doubted(self._crashed_min, request.deaths_min):
            return False
        better = self._slots_for(request) - self.may_avoid(request)
        event = self._model.event
        if isinstance(event, ev.WorkerConnected) and not self._model.is_ours(event.worker.slot):
            better -= {event.worker.slot}  # the older process's requests go on before it is filled
        return any(self._model.is_ours(one) or self._model.owner(one) for one in better)

    def may_avoid(self, request: OpenRequest) -> Set[str]:
        """Return the slots that the request may avoid now, for whatever reason."""
        if self._crashed_max and (request.deaths_max or request.may_be_harmful):
            return request.avoided | _doubted(self._crashed_max, request.deaths_max)
        return request.avoided

    # --- a third of the pool ------------------------------------------------------------------

    def holds(self, request: OpenRequest, chosen: Worker, now: float) -> bool:
        """Whether the pool certainly cannot spare this process for the request. The process itself
        is not counted as at risk."""
        at_risk = size = 0
        for slot in self._served(chosen.pool) if request.is_harmful else ():
            worker = self._model.owner(slot)
            is_away = self._is_expected(slot) and _is_out(worker)
            runs = worker.runs.values() if worker is not None else ()
            has_suspect = any(run.is_harmful and not _is_given_up(worker, run, now) for run in runs)
            if slot != chosen.id.slot and not self._may_be_broken(slot):
                at_risk += is_away or has_suspect
            size += is_away or not _is_out(worker)
        return not is_below_a_third(at_risk, size)

    def may_hold(self, request: OpenRequest, chosen: Worker, now: float) -> bool:
        """Whether the pool may be unable to spare this process for the request."""
        at_risk = size = 0
        for slot in self._served(chosen.pool) if request.may_be_harmful else ():
            worker, is_expected = self._model.owner(slot), self._is_expected(slot)
            runs = worker.runs.values() if worker is not None else ()
            may_be_out = _is_out(worker) or any(_may_take_out(worker, run, now) for run in runs)
            if slot != chosen.id.slot:
                at_risk += (is_expected and may_be_out) or any(run.may_be_harmful for run in runs)
            is_paused = worker is not None and (worker.is_ejected or worker.is_asked)
            is_paused = is_paused or any(run.is_last_resort for run in runs)
            may_be_left_out = is_paused or self._may_be_broken(slot)
            size += (is_expected or not may_be_out) and not may_be_left_out
        return not is_below_a_third(at_risk, size)

    def _is_expected(self, slot: str) -> bool:
        """Whether a worker is expected back in the slot, if its present one is out of rotation."""
        worker = self._model.owner(slot)
        return self._model.is_ours(slot) or bool(worker and worker.lanes and worker.can_be_killed)

    def _served(self, pool: str) -> list[str]:
        return [slot for slot in self._model.slots_of(pool) if slot in self._has_served]


def _doubted(crashed: dict[str, int], deaths: int) -> set[str]:
    return {slot for slot, count in crashed.items() if deaths > 1 or count >= BROKEN_FROM}


def _has_reached(id: WorkerId, event: ev.WorkerLost) -> bool:
    return not event.undelivered and id.lane not in event.undelivered_lanes


def _is_out(worker: Worker | None) -> bool:
    """Whether the slot's process is certainly down, connecting or overdue."""
    if worker is None or not worker.lanes or worker.is_blocked or worker.is_closing:
        return True
    return worker.lanes == 1 and any(run.is_late for run in worker.runs.values())


def _may_take_out(worker: Worker, run: Run, now: float) -> bool:
    """Whether the run may have made its process overdue."""
    return run.is_doubtful(now) if worker.lanes == 1 else run.is_kept or run.ignored_at <= now


def _is_given_up(worker: Worker, run: Run, now: float) -> bool:
    """Whether the run may be past its limit in a process that cannot be killed."""
    return not worker.can_be_killed and _may_take_out(worker, run, now)
