"""Rare situations of requests that two workers have at the same time."""

from balancer.core import events as ev
from balancer.core.default_limits import HEDGE_P95
from balancer.core.events import Outcome
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import Case
from tests.faults.simulation.situations.situation_predicates import Predicate, held_case


def is_hedged(case: Case | None) -> bool:
    return case is not None and case.beside is not None


def answers(*, is_second: bool) -> Predicate:
    """One of the two workers has the answer, and the other goes on for nobody."""

    def predicate(ledger: Ledger, now: float, event: ev.ReplyArrived) -> bool:
        case = held_case(ledger, event)
        if case is None or case.beside is None or event.reply.outcome is not Outcome.ANSWER:
            return False
        return (case.beside.worker == event.worker) is is_second

    return predicate


def fails(*, is_second: bool) -> Predicate:
    def predicate(ledger: Ledger, now: float, action: ev.AttemptFailed) -> bool:
        beside = ledger.cases[action.request].beside
        return beside is not None and (beside.worker == action.worker) is is_second

    return predicate


HEDGES: dict[type, dict[str, Predicate]] = {
    ev.Hedge: {
        "a slow request got a second worker": lambda _, __, ___: True,
        "a request was slow in comparison with others": lambda ledger, _, __: (
            ledger.limits.hedge_after == HEDGE_P95
        ),
        "a request that others had declined got a second worker": lambda ledger, _, action: (
            len(ledger.cases[action.forward.request].attempts) > 1
        ),
    },
    ev.ReplyArrived: {
        "the first of two workers answered": answers(is_second=False),
        "the second of two workers answered": answers(is_second=True),
    },
    ev.AttemptFailed: {
        "the first of two workers failed and the second went on": fails(is_second=False),
        "the second of two workers failed and the first went on": fails(is_second=True),
    },
    ev.ClientGone: {
        "a client went while two workers had its request": lambda ledger, _, event: any(
            is_hedged(case) and case.arrived.client == event.client
            for case in ledger.cases.values()
        ),
    },
}
