"""Requests that arrive together are handled in order, but may share a batch."""

from typing import Any

import pytest

from balancer.protocol.vocabulary import Batching, Outcome
from balancer.router.core.events import RequestsArrived
from tests.support.core.story import START, Story, answer, dies, garbled, replies, request

FAST_S = 0.00025


def together(*numbers: int, **wishes: Any) -> RequestsArrived:
    return RequestsArrived(tuple(request(number, **wishes) for number in numbers))


def idle(*workers: str, service_s: float = FAST_S, **limits: Any) -> Story:
    """Workers known to need so long for a request, with nothing to do; the first is asked first."""
    story = Story(*workers, batching=Batching.EACH, **{"batch_max": 8, **limits})
    story.at(story.now, *(request(101 + number) for number in range(len(workers))))
    story.at(story.now + service_s, *map(answer, reversed(workers)))
    story.know(service_s)
    return story


def test_requests_quicker_than_a_dispatch_go_to_one_worker_together() -> None:
    story = idle("a", "b", service_s=0.00002)
    assert story.at(story.now, together(1, 2, 3, 4, 5, 6)) == [
        "1, 2, 3, 4, 5, 6 -> a together",
    ]


def test_two_quick_requests_go_to_two_idle_workers() -> None:
    story = idle("a", "b", service_s=0.00002)
    assert story.at(story.now, together(1, 2)) == ["1 -> a (attempt 1)", "2 -> b (attempt 1)"]


def test_three_quick_requests_share_a_batch_although_workers_are_idle() -> None:
    story = idle("a", "b", "c", service_s=0.00002)
    assert story.at(story.now, together(1, 2, 3)) == ["1, 2, 3 -> a together"]


def test_requests_that_take_half_a_dispatch_go_in_pairs() -> None:
    story = idle("a", "b", "c")
    assert story.at(story.now, together(1, 2, 3)) == ["1, 2 -> a together", "3 -> b (attempt 1)"]


def test_two_requests_go_to_two_workers_of_the_next_pool_if_the_first_is_down() -> None:
    story = Story(pools={"first": "-p", "second": "a b c"}, batching=Batching.EACH, batch_max=8)
    story.know(0.00002)
    assert story.at(story.now, together(1, 2)) == ["1 -> a (attempt 1)", "2 -> b (attempt 1)"]


def test_refused_and_once_requests_do_not_count_for_a_group() -> None:
    story = idle("a", "b", "c", service_s=0.00002, max_body_bytes=10)
    arrivals = (request(1), request(2), request(3, size_bytes=11))
    assert story.at(story.now, RequestsArrived(arrivals)) == [
        "3 <- 413 too_large",
        "1 -> a (attempt 1)",
        "2 -> b (attempt 1)",
    ]
    story = idle("a", "b", "c", service_s=0.00002)
    arrivals = (request(1), request(2), request(3, id="three", once=True))
    assert story.at(story.now, RequestsArrived(arrivals)) == [
        "1 -> a (attempt 1)",
        "2 -> b (attempt 1)",
        "3 -> c (attempt 1)",
    ]


def test_an_ejected_worker_gets_only_one_request_of_a_group() -> None:
    story = idle("a", "b", service_s=0.00002, ejection_tries=1)
    story.at(story.now, request(91))
    story.at(story.now + 0.1, garbled("a"))
    story.at(story.now + 0.1, dies("b"))
    assert story.at(story.now + 0.1, together(1, 2, 3))[0] == "1 -> a (attempt 1)"


def test_two_requests_share_a_batch_if_only_one_worker_is_idle() -> None:
    story = idle("a", "b", service_s=0.00002)
    story.at(story.now, request(91))
    assert story.at(story.now, together(1, 2)) == ["1, 2 -> b together"]


def test_slower_requests_are_divided_among_the_idle_workers() -> None:
    story = idle("a", "b", service_s=0.0003)
    assert story.at(story.now, together(1, 2, 3, 4, 5)) == [
        "1, 2, 3 -> a together",
        "4 -> b (attempt 1)",
    ]


def test_requests_that_arrive_singly_go_to_idle_workers_singly() -> None:
    story = idle("a", "b")
    assert story.at(story.now, *(request(number) for number in (1, 2, 3, 4))) == [
        "1 -> a (attempt 1)",
        "2 -> b (attempt 1)",
    ]


@pytest.mark.parametrize("limits", [{"batch_max": 1}, {"batch_wait_s": 1.0}])
def test_with_batch_max_1_or_batch_wait_a_group_is_scheduled_one_by_one(
    limits: dict[str, Any],
) -> None:
    story = idle("a", "b", **limits)
    assert story.at(story.now, together(1, 2, 3)) == ["1 -> a (attempt 1)", "2 -> b (attempt 1)"]


def test_the_last_idle_worker_leaves_a_share_of_a_group_for_busy_workers() -> None:
    """0.25 ms each: two are done sooner than dispatched, and three wait for the busy worker."""
    story = idle("a", "b", "c")
    story.at(story.now, request(91), request(92))
    assert story.at(story.now, together(1, 2, 3, 4, 5)) == ["1, 2 -> c together"]


def test_a_group_is_divided_by_the_number_of_idle_and_busy_workers() -> None:
    story = idle("a", "b", "c")
    story.at(story.now, request(91))
    assert story.at(story.now, together(1, 2, 3, 4, 5))[0] == "1, 2 -> b together"


def test_requests_quicker_than_a_dispatch_do_not_wait_for_busy_workers() -> None:
    story = idle("a", "b", "c", service_s=0.00002)
    story.at(story.now, request(91), request(92))
    assert story.at(story.now, together(1, 2, 3, 4, 5)) == ["1, 2, 3, 4, 5 -> c together"]


def test_the_highest_priority_of_a_group_goes_first() -> None:
    story = idle("a", batch_max=2)
    arrivals = (request(1, priority=2), request(2), request(3, priority=0))
    assert story.at(story.now, RequestsArrived(arrivals)) == ["3, 2 -> a together"]


def test_a_group_keeps_its_order_if_the_queue_is_too_small() -> None:
    story = idle("a", "b", queue_limit=1)
    assert story.at(story.now, together(1, 2, 3, 4)) == [
        "1 -> a (attempt 1)",
        "2 -> b (attempt 1)",
        "4 <- 503 queue_full",
    ]
    assert story.at(story.now + 1, answer("a"))[1:] == ["3 -> a (attempt 1)"]


def test_only_the_request_of_a_group_whose_bytes_do_not_fit_is_refused() -> None:
    story = Story("a", queue_limit_bytes=100)
    story.at(START, request(1))
    sizes = {2: 60, 3: 50, 4: 40}
    arrivals = tuple(request(number, size_bytes=size) for number, size in sizes.items())
    assert story.at(START, RequestsArrived(arrivals)) == ["3 <- 503 queue_full"]
    assert story.core.queue.size_bytes == 100


def test_a_group_above_the_byte_limit_is_sent_in_parts() -> None:
    story = idle("a", "b", queue_limit_bytes=100)
    sizes = {1: 30, 2: 30, 3: 50, 4: 40}
    arrivals = tuple(request(number, size_bytes=size) for number, size in sizes.items())
    assert story.at(story.now, RequestsArrived(arrivals)) == [
        "1, 2 -> a together",
        "3, 4 -> b together",
    ]
    assert story.core.queue.size_bytes == 0


def test_the_rest_of_a_group_above_the_queue_limit_goes_to_other_idle_workers() -> None:
    story = idle("a", "b", "c", service_s=0.00002, queue_limit=3)
    assert story.at(story.now, together(1, 2, 3, 4, 5)) == [
        "1, 2, 3 -> a together",
        "4 -> b (attempt 1)",
        "5 -> c (attempt 1)",
    ]


def test_each_request_of_a_group_is_refused_for_its_own_reason() -> None:
    story = idle("a", client_limit=2, max_body_bytes=10)
    arrivals = [request(n, client="one") for n in (1, 2, 3)]
    arrivals.append(request(4, size_bytes=11))
    assert story.at(story.now, RequestsArrived(tuple(arrivals))) == [
        "3 <- 429 client_limit",
        "4 <- 413 too_large",
        "1, 2 -> a together",
    ]


def test_a_request_of_a_group_that_stays_queued_has_its_queue_timeout() -> None:
    story = idle("a", service_s=0.01, queue_timeout_s=1.0)
    assert story.at(story.now, together(1, 2)) == ["1 -> a (attempt 1)"]
    assert story.at(story.now + 1.0) == ["2 <- 503 queue_timeout"]


def test_a_group_waits_for_a_busy_worker_and_then_shares_a_batch() -> None:
    story = Story("a", batching=Batching.EACH, batch_max=4)
    story.at(START, request(9))
    assert story.at(START, together(1, 2)) == []
    assert story.at(START + FAST_S, answer("a"))[1:] == ["1, 2 -> a together"]
    assert len(story.at(START + 1, replies("a", Outcome.ANSWER, Outcome.ANSWER))) == 2
