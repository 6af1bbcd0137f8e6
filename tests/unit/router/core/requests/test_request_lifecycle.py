"""The table of a request's phases, and when a request may get no further attempt."""

import pytest

from balancer.protocol.vocabulary import AttemptFailure, RequestId, WorkerId
from balancer.router.core.requests.failed_attempts import record_failure
from balancer.router.core.requests.request_lifecycle import TRANSITIONS, Phase, Request, Step
from tests.support.core.story import request

# --- the table ---------------------------------------------------------------------------------


def test_every_phase_can_be_reached_from_the_queue() -> None:
    reached = {Phase.QUEUED}
    for _ in Phase:
        reached |= {end for (start, _), end in TRANSITIONS.items() if start in reached}
    assert reached == set(Phase)


def test_every_signal_has_a_row_in_the_table() -> None:
    assert {signal for _, signal in TRANSITIONS} == set(Step)


def test_no_transition_leaves_a_final_phase() -> None:
    ends = {Phase.ANSWERED, Phase.REFUSED, Phase.DROPPED}
    assert not ends & {start for start, _ in TRANSITIONS}


def new_request(*, once: bool = False) -> Request:
    return Request(request(1, once=once), now=1000.0, deadline=1030.0)


def test_a_move_without_a_row_in_the_table_raises() -> None:
    with pytest.raises(KeyError):
        new_request().move(Step.ATTEMPT_FAILED)
    over = new_request()
    over.move(Step.REFUSED)
    with pytest.raises(KeyError):
        over.move(Step.ANSWERED)


@pytest.mark.parametrize(
    ("why", "strikes", "may_have_run", "excluded", "is_final"),
    [
        (AttemptFailure.UNDELIVERED, 0, False, set(), False),
        (AttemptFailure.EMPTY, 0, False, {"a"}, False),
        (AttemptFailure.GARBLED, 0, True, {"a"}, True),
        (AttemptFailure.TIMEOUT, 1, True, {"a"}, True),
        (AttemptFailure.DIED, 1, True, set(), True),
    ],
)
def test_what_a_failed_try_means_for_a_request_that_may_run_once(
    why: AttemptFailure, strikes: int, may_have_run: bool, excluded: set[str], is_final: bool
) -> None:
    one = new_request(once=True)
    one.begin_attempt(WorkerId("a", 1), 1.0, False)
    record_failure(one, WorkerId("a", 1), why, 0.5)
    found = (
        one.suspicion.strikes,
        one.history.may_have_run,
        set(one.placement.excluded),
        one.placement.is_final,
    )
    assert found == (strikes, may_have_run, excluded, is_final)
    assert one.runs.worker is None


def test_an_ordinary_request_is_never_final() -> None:
    one = new_request()
    one.begin_attempt(WorkerId("a", 1), 1.0, False)
    for why in AttemptFailure:
        record_failure(one, WorkerId("a", 1), why, 0.5)
    assert not one.placement.is_final
    assert [failed.why for failed in one.history.tried] == list(AttemptFailure)
    assert one.id == RequestId(1)
