"""Rare situations of requests with a key and the workers they keep to."""

from balancer.core import events as ev
from balancer.core.events import Sticky
from tests.faults.simulation.checks.session_checks import has_no_room
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import Case
from tests.faults.simulation.records.sessions import open_slots
from tests.faults.simulation.situations.situation_predicates import Predicate


def has_waited(ledger: Ledger, now: float, action: ev.Forward) -> bool:
    case = ledger.cases[action.request]
    return case.sticky_until is not None and now < case.sticky_until


def moves_after(ledger: Ledger, now: float, action: ev.Forward) -> bool:
    """The worker of its key is busy all the time."""
    return ledger.event is None and _moves(ledger, ledger.cases[action.request], action)


def moves_for_room(ledger: Ledger, now: float, action: ev.Forward) -> bool:
    case = ledger.cases[action.request]
    is_moved = ledger.event is not None and _moves(ledger, case, action)
    return is_moved and has_no_room(ledger, case)


def _moves(ledger: Ledger, case: Case, action: ev.Forward) -> bool:
    pool = ledger.roster.workers[action.worker.slot].pool
    return action.worker.slot not in open_slots(ledger, case, ledger.roster.slots[pool])


def passes_one_that_keeps(ledger: Ledger, now: float, action: ev.Forward) -> bool:
    """An earlier request waits for another worker, which is busy."""
    earlier = (case for request, case in ledger.queued.items() if request < action.request)
    return any(case.sticky_until is not None for case in earlier)


SESSIONS: dict[type, dict[str, Predicate]] = {
    ev.Forward: {
        "a request had waited for the worker of its key": has_waited,
        "a request had waited for the worker of its key in vain": moves_after,
        "a request moved to another worker as the queue was full": moves_for_room,
        "a request passed one that waited for the worker of its key": passes_one_that_keeps,
    },
    ev.Answer: {
        "the home of a key answered": lambda _, __, action: action.sticky is Sticky.HIT,
        "another worker than the home of a key answered": lambda _, __, action: (
            action.sticky is Sticky.MOVED
        ),
    },
}
