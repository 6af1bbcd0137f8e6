"""P11: a request that cannot finish gives way to one that can, and no other is refused for it."""

from collections import defaultdict
from collections.abc import Sequence

from balancer.core import events as ev
from tests.simulation.ledger import Ledger
from tests.simulation.records import TINY_S, Case, State, Violation, Worker
from tests.simulation.sessions import could_take

_PROMISE = "P11 useful work"
_RECENT = 256


def is_shed(action: ev.Action) -> bool:
    """Whether the action refuses a request because of overload."""
    is_full = isinstance(action, ev.Refuse) and action.reason is ev.Reason.QUEUE_FULL
    return is_full and bool(action.detail)


class OverloadWatch:
    """Keeps the recent durations of each pool, and the timeouts that were missed by waiting."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._recent: defaultdict[str, list[tuple[float, str | None]]] = defaultdict(list)
        self._routes: dict[ev.WorkerId, str | None] = {}
        self._misses: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)
        """Of each pool, when a request missed its deadline, and its timeout."""
        self._freed: Worker | None = None

    def on_replies(self, now: float, id: ev.WorkerId, actions: Sequence[ev.Action]) -> None:
        """Call it before the ledger takes note of the actions."""
        ledger, attempt = self._ledger, self._ledger.roster.released
        self._recent[attempt.pool].append((now - attempt.started_at, self._routes[id]))
        worker = self._freed = ledger.roster.find(id)
        if not ledger.queued or worker is None or worker.state is not State.IDLE:
            return
        shed = {action.request for action in actions if is_shed(action)}
        sent = {one.request for one in _tries_of(id, actions)} & ledger.queued.keys()
        if len(sent) != 1 and not shed:
            return
        line = [case for case in ledger.queued.values() if self._is_for(case, worker)]
        line = [case for case in line if case.deadline > now]
        if shed and all(case.arrived.request in shed for case in ledger.queued.values()):
            raise Violation(_PROMISE, f"{id} is idle, and all that waited are refused")
        hopeless = {case.arrived.request for case in line if self._is_hopeless(case, worker, now)}
        is_only_pool = len(ledger.roster.slots) == 1  # else nobody can tell for which each waits
        if is_only_pool and sent & hopeless and len(hopeless) < len(line):
            raise Violation(_PROMISE, f"{sent} cannot finish, and goes before one that can")

    def on_action(self, now: float, action: ev.Action) -> None:
        """Call it before the ledger takes note of the action."""
        match action:
            case ev.Forward() | ev.Hedge() | ev.ForwardBatch():
                first = next(_tries_of(None, [action]))
                self._routes[first.worker] = self._ledger.cases[first.request].arrived.route
            case ev.Refuse(reason=ev.Reason.DEADLINE):
                self._note_deadline(self._ledger.cases[action.request], now)
            case ev.Refuse() if is_shed(action):
                self._check_shed(self._ledger.cases[action.request], action, now)

    def _note_deadline(self, case: Case, now: float) -> None:
        """A request that began at once says nothing about the load."""
        if not case.may_have_run or case.attempts[-1].started_at > case.arrived_at:
            for pool in self._ledger.roster.slots.keys() - case.closed_pools:
                self._misses[pool].append((now, case.deadline - case.arrived_at))

    def _check_shed(self, case: Case, action: ev.Refuse, now: float) -> None:
        worker, timeout_s = self._freed, case.deadline - case.arrived_at
        if not self._ledger.roster.replies or worker is None:
            raise Violation(_PROMISE, f"{action}, and no worker has become idle")
        if action.may_have_run or action.retry_after_s is None:
            raise Violation(_PROMISE, f"{action} must be safe to send again, and say when")
        misses = self._misses[worker.pool]
        if self._is_hopeless(case, worker, now):
            misses.append((now, timeout_s))
            return
        longest_s = max([missed_s for _, missed_s in misses], default=0.0)
        is_recent = bool(misses) and now < misses[-1][0] + 10 * longest_s + TINY_S
        if not is_recent or timeout_s > 2 * longest_s + TINY_S:
            raise Violation(_PROMISE, f"{action}, and no such request has missed its deadline")
        recent_s = max(took_s for took_s, _ in self._recent[worker.pool])
        work_s = (len(self._ledger.queued) - 1) * recent_s
        shortest_s = min(missed_s for _, missed_s in misses)
        if case.deadline - now > recent_s + TINY_S and work_s < shortest_s / 2 - TINY_S:
            raise Violation(_PROMISE, f"{action}, and it has time for all that wait")

    def _is_for(self, case: Case, worker: Worker) -> bool:
        is_open = (
            worker.id.slot not in case.excluded_slots and worker.pool not in case.excluded_pools
        )
        is_plain = case.gives_way_until is None and not case.overdue
        return is_open and is_plain and could_take(self._ledger, case, worker)

    def _is_hopeless(self, case: Case, worker: Worker, now: float) -> bool:
        """It has less time than any recent request of its route took, and there were enough."""
        recent = self._recent[worker.pool][-_RECENT:]
        times_s = [took_s for took_s, route in recent if route == case.arrived.route]
        is_known = len(times_s) > 2 * len(self._ledger.roster.slots[worker.pool])
        return is_known and not case.may_have_run and case.deadline - now < min(times_s)


def _tries_of(worker: ev.WorkerId | None, actions: Sequence[ev.Action]):
    """Yield what the actions send to this worker, or to any."""
    for action in actions:
        match action:
            case ev.Forward() if worker in (None, action.worker):
                yield action
            case ev.Hedge() if worker is None:
                yield action.forward
            case ev.ForwardBatch() if worker in (None, action.worker):
                yield from action.tries
