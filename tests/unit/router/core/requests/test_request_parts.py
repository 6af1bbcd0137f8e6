"""Which workers may get a request, and which of them run it."""

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.requests.request_parts import Placement, RunningAttempt, Runs
from tests.unit.router.core.steps import pools_of, up

A, B, C = (WorkerId(slot, 1) for slot in "abc")


def hedged():
    runs = Runs()
    runs.worker, runs.started_at, runs.other_attempt = B, 2.0, RunningAttempt(A, 1.0)
    return runs


def test_a_request_may_go_to_any_worker_but_those_of_its_excluded_slots():
    pools = pools_of("a", "b")
    placement = Placement(tuple(pools), None, False)
    placement.excluded = frozenset({"a"})
    assert [placement.may_go_to(up(pools, slot)) for slot in "ab"] == [False, True]


def test_either_attempt_of_a_hedged_request_can_become_the_current_one():
    runs = hedged()
    runs.select_attempt(A)
    assert (runs.worker, runs.started_at, runs.other_attempt) == (A, 1.0, (B, 2.0))
    assert [runs.is_tried_by(worker) for worker in (A, B, C)] == [True, True, False]


def test_when_one_attempt_ends_the_other_goes_on():
    runs = hedged()
    runs.end_current()
    assert (runs.worker, runs.started_at, runs.other_attempt) == (A, 1.0, None)
    runs.end_current()
    assert not runs.has_running_attempt
