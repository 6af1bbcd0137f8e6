"""The queue of waiting requests: its order and its bounds."""

from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Request
from tests.support.core.story import (
    Story,
    answer,
    comes_up,
    dies,
    empty,
    request,
    undelivered,
)


def test_requests_are_served_in_the_order_of_their_arrival() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2), request(3))
    assert story.at(1000.1, answer("a"))[-1] == "2 -> a (attempt 1)"
    assert story.at(1000.2, answer("a"))[-1] == "3 -> a (attempt 1)"


def test_requests_are_served_by_priority_and_then_by_arrival() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1000.1, request(2, priority=2), request(3), request(4, priority=0), request(5))
    order = []
    for tenth in range(2, 6):
        order.append(story.at(1000.0 + tenth / 10, answer("a"))[-1])
    assert order == [f"{number} -> a (attempt 1)" for number in (4, 3, 5, 2)]


def test_a_retry_waits_ahead_of_untried_requests() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1), request(2), request(3))
    assert story.at(1000.1, empty("a")) == ["3 -> a (attempt 1)"]
    story.at(1000.1, request(4))
    assert story.at(1000.2, answer("b")) == ["2 <- 200 from b", "1 -> b (attempt 2)"]


def test_a_retry_waits_behind_requests_of_a_higher_priority() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, priority=1), request(2), request(3, priority=0))
    story.at(1000.0, request(4, priority=0))
    assert story.at(1000.1, empty("a")) == ["3 -> a (attempt 1)"]
    assert story.at(1000.2, answer("b"))[-1] == "4 -> b (attempt 1)"
    assert story.at(1000.3, answer("b"))[-1] == "1 -> b (attempt 2)"


def test_a_worker_skips_waiting_requests_that_it_has_failed() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, empty("a")) == []
    assert story.at(1000.2, request(3)) == ["3 -> a (attempt 1)"]
    assert story.at(1000.3, answer("a")) == ["3 <- 200 from a"]
    assert story.at(1000.4, answer("b")) == ["2 <- 200 from b", "1 -> b (attempt 2)"]


def test_the_queue_keeps_its_order_when_workers_come_or_go() -> None:
    story = Story("a", "b", "c")
    story.at(1000.0, *(request(number) for number in range(1, 7)))
    assert story.at(1000.1, dies("b")) == []
    assert story.at(1000.2, answer("a"))[-1] == "2 -> a (attempt 2)"
    assert story.at(1000.3, *comes_up("b#2")) == ["4 -> b#2 (attempt 1)"]
    assert story.at(1000.4, answer("a"))[-1] == "5 -> a (attempt 1)"


def test_requests_of_a_dead_pool_keep_their_order_in_the_next_pool() -> None:
    story = Story(pools={"x": "a", "y": "b"})
    story.at(1000.0, request(1), empty("a"))
    assert story.at(1000.1, request(2), request(3), empty("a")) == [
        "2 -> a (attempt 1)",
        "3 -> a (attempt 1)",
    ]
    assert story.at(1000.2, request(4), dies("a")) == []
    order = [story.at(1000.3 + tenth / 10, answer("b"))[-1] for tenth in range(3)]
    assert order == ["2 -> b (attempt 2)", "3 -> b (attempt 2)", "4 -> b (attempt 1)"]


# --- bounds ------------------------------------------------------------------------------------


def test_the_queue_takes_its_limit_and_no_more() -> None:
    story = Story("a", queue_limit=2)
    assert story.at(1000.0, request(1), request(2), request(3)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.1, request(4)) == ["4 <- 503 queue_full"]
    story.at(1000.2, answer("a"))
    assert story.at(1000.3, request(5)) == []
    assert story.at(1000.4, request(6)) == ["6 <- 503 queue_full"]


def test_the_queue_takes_its_bytes_and_no_more() -> None:
    story = Story("a", queue_limit_bytes=100)
    story.at(1000.0, request(1, size_bytes=100))
    assert story.at(1000.1, request(2, size_bytes=60), request(3, size_bytes=40)) == []
    assert story.at(1000.2, request(4, size_bytes=1)) == ["4 <- 503 queue_full"]
    story.at(1000.3, answer("a"))
    assert story.at(1000.4, request(5, size_bytes=61)) == ["5 <- 503 queue_full"]
    assert story.at(1000.5, request(6, size_bytes=60)) == []


def test_bytes_are_counted_right_through_a_change_of_the_pool() -> None:
    story = Story("a", "b", queue_limit_bytes=100)
    story.at(1000.0, request(1), request(2), request(3, size_bytes=60))
    story.at(1000.1, dies("b"))
    assert story.core.queue.size_bytes == 60
    assert story.at(1000.2, request(4, size_bytes=41)) == ["4 <- 503 queue_full"]
    assert story.at(1000.2, request(5, size_bytes=40)) == []


def test_a_request_for_an_idle_worker_needs_no_room_in_the_queue() -> None:
    story = Story("a", queue_limit=0)
    assert story.at(1000.0, request(1)) == ["1 -> a (attempt 1)"]
    assert story.at(1000.0, request(2)) == ["2 <- 503 queue_full"]


def test_a_retry_is_queued_above_the_queue_limit() -> None:
    story = Story("a", "b", queue_limit=1)
    story.at(1000.0, request(1), request(2), request(3))
    assert story.at(1000.1, undelivered("a")) == []
    assert len(story.core.queue) == 2
    assert story.at(1000.2, answer("b"))[-1] == "1 -> b (attempt 2)"


def test_a_worker_that_declines_all_it_gets_does_not_fill_the_queue_without_end() -> None:
    story = Story("a", "b", queue_limit=0)
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, empty("a")) == []
    assert story.at(1000.2, request(3), empty("a")) == ["3 -> a (attempt 1)"]
    assert story.at(1000.3, request(4), empty("a")) == [
        "4 -> a (attempt 1)",
        "4 <- 503 queue_full after 1 attempt; a empty",
    ]
    assert story.at(1000.4, answer("b"))[-1] == "1 -> b (attempt 2)"


def test_a_worker_that_declines_all_it_gets_does_not_queue_bytes_without_end() -> None:
    story = Story("a", "b", queue_limit_bytes=0, max_body_bytes=10)
    story.at(1000.0, request(1, size_bytes=10), request(2))
    assert story.at(1000.1, empty("a")) == []
    assert story.at(1000.2, request(3, size_bytes=10), empty("a")) == ["3 -> a (attempt 1)"]
    assert story.at(1000.3, request(4, size_bytes=1), empty("a")) == [
        "4 -> a (attempt 1)",
        "4 <- 503 queue_full after 1 attempt; a empty",
    ]
    assert story.core.queue.size_bytes == 20


# --- the queue itself --------------------------------------------------------------------------


def test_adding_and_removing_a_request_updates_length_and_bytes() -> None:
    queue, one = Queue(), Request(request(1, size_bytes=7), 1000.0, 1030.0)
    assert (len(queue), one.id in queue, queue.size_bytes) == (0, False, 0)
    queue.add(one, None)
    assert (len(queue), one.id in queue, queue.size_bytes) == (1, True, 7)
    queue.remove(one)
    assert (len(queue), one.id in queue, queue.size_bytes, queue.take_all()) == (0, False, 0, [])


def test_take_all_returns_the_requests_in_order_and_empties_the_queue() -> None:
    queue = Queue()
    waiting = [Request(request(n, priority=n % 3), 1000.0, 1030.0) for n in range(6)]
    for one in waiting:
        queue.add(one, None)
    assert [one.id for one in queue.take_all()] == [0, 3, 1, 4, 2, 5]
    assert (len(queue), queue.size_bytes, queue.take_all()) == (0, 0, [])
