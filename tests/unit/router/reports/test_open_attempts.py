"""The failed attempts of open requests are kept, and those that fail together are recognized."""

import pytest

from balancer.protocol.vocabulary import AttemptFailure, Exit
from balancer.router.core.actions import AttemptFailed
from balancer.router.reports.open_attempts import OpenAttempts, count_neighbours
from tests.unit.router.reports.monitored_core import A, B

DIED, EMPTY = AttemptFailure.DIED, AttemptFailure.EMPTY


def test_failed_attempts_are_kept_in_order_until_their_request_ends():
    attempts, exit = OpenAttempts(), Exit("killed by SIGSEGV")
    attempts.add_failure(10.0, AttemptFailed(A, 7, 1, DIED, 2.0, exit=exit))
    attempts.add_failure(11.0, AttemptFailed(B, 7, 2, EMPTY, 1.0))
    assert attempts.failed(7) == (
        ("a-1", 1, 8.0, 10.0, "died", exit),
        ("b-1", 2, 10.0, 11.0, "empty", None),
    )
    attempts.forget(7)
    assert attempts.failed(7) == ()


@pytest.mark.parametrize(
    ("failure", "worker", "now", "is_follower"),
    [
        (DIED, A, 10.0, True),
        (DIED, B, 10.0, False),
        (DIED, A, 11.0, False),
        (EMPTY, A, 10.0, False),
    ],
)
def test_a_request_follows_another_if_one_failure_hits_both(failure, worker, now, is_follower):
    attempts = OpenAttempts()
    attempts.add_failure(10.0, AttemptFailed(A, 7, 1, failure, 1.0))
    attempts.add_failure(now, AttemptFailed(worker, 8, 1, failure, 1.0))
    assert (attempts.is_follower(7), attempts.is_follower(8)) == (False, is_follower)


def test_neighbours_are_the_requests_that_fail_in_other_lanes_of_the_same_process():
    lanes = [A._replace(lane=1), A._replace(lane=2), B._replace(lane=1), A._replace(lane=3)]
    first, *others = (AttemptFailed(lane, id, 1, DIED, 1.0) for id, lane in enumerate(lanes))
    assert count_neighbours(first, others) == 2
