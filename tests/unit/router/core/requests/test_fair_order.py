"""Clients take turns, whatever each of them has sent, and no priority waits for ever."""

import random
from collections import Counter

import pytest

from balancer.protocol.vocabulary import Batching
from balancer.router.core.events import Event, RequestsArrived
from balancer.router.core.requests.fair_order import SHARE
from tests.support.core.story import Story, answer, comes_up, leaves, replies, request


def served(story: Story, count: int, now: float = 1000.1) -> list[int]:
    """The requests that the only worker gets with its next replies."""
    got = []
    for _ in range(count):
        what = story.at(now, answer("a"))[-1]
        got.append(int(what.partition(" -> ")[0]))
    return got


def test_a_single_request_waits_for_one_of_a_client_with_a_thousand() -> None:
    story = Story("a")
    story.at(1000.0, *[request(number, "heavy") for number in range(1000)], request(5000, "light"))
    assert served(story, 4) == [1, 5000, 2, 3]


def test_each_client_has_one_turn_a_round_and_keeps_its_order() -> None:
    story = Story("a")
    story.at(1000.0, request(0), *[request(number, "x") for number in (1, 2, 3)])
    story.at(1000.0, *[request(number, "y") for number in (4, 5)], request(6, "z"))
    assert served(story, 6) == [1, 4, 6, 2, 5, 3]


def test_a_client_that_sends_again_waits_for_the_turns_of_others() -> None:
    story = Story("a")
    story.at(1000.0, request(0), *[request(number, "heavy") for number in range(1, 5)])
    order = []
    for number in range(10, 14):
        story.at(1000.0, request(number, "eager"))
        order += served(story, 1)
    assert order == [1, 10, 2, 11]


def test_clients_behind_a_proxy_take_turns_among_themselves() -> None:
    story = Story("a")
    behind = [request(number, "proxy", sender=b"x") for number in (1, 2, 3)]
    story.at(1000.0, request(0), *behind, request(4, "proxy", sender=b"y"))
    story.at(1000.0, *[request(number, "direct") for number in (5, 6, 7)])
    assert served(story, 7) == [1, 5, 4, 6, 2, 7, 3]


def test_a_client_gets_no_more_turns_by_using_many_senders() -> None:
    story = Story("a")
    many = [request(number, "many", sender=b"%d" % number) for number in range(1, 6)]
    story.at(1000.0, request(0), *many, request(10, "one"), request(11, "one"))
    assert served(story, 7) == [1, 10, 2, 11, 3, 4, 5]


def test_a_request_that_runs_out_of_time_costs_its_client_no_turn() -> None:
    story = Story("a")
    story.at(1000.0, request(0), request(1, "x", timeout_s=1.0), request(2, "x"))
    story.at(1000.0, request(3, "y"), request(4, "y"))
    assert served(story, 3, now=1001.5) == [2, 3, 4]


def test_a_client_that_left_has_no_request_or_turn_in_the_queue() -> None:
    story = Story("a")
    story.at(1000.0, request(0), request(1, "x"), request(2, "y"), request(3, "x"), request(4, "y"))
    story.at(1000.0, leaves("x"))
    assert served(story, 2) == [2, 4]
    assert len(story.core.queue) == 0


def test_clients_keep_their_turns_when_workers_come_or_go() -> None:
    story = Story("a", "-b")
    story.at(1000.0, request(0))
    story.at(1000.0, *[request(number, "heavy") for number in (1, 2, 3)], request(4, "light"))
    assert served(story, 1) == [1]
    assert story.at(1000.2, *comes_up("b")) == ["4 -> b (attempt 1)"]
    assert served(story, 2) == [2, 3]


def test_a_batch_is_filled_in_the_order_of_the_turns() -> None:
    story = Story("a", batching=Batching.WHOLE, batch_max=4)
    story.at(1000.0, request(0))
    story.at(1000.0, *[request(number, "heavy") for number in range(1, 7)], request(9, "light"))
    assert story.at(1000.1, answer("a"))[-1] == "1, 9, 2, 3 -> a together"
    outcomes = replies("a", *[answer("a").reply.outcome] * 4)
    assert story.at(1000.2, outcomes)[-1] == "4, 5, 6 -> a together"


def test_a_client_that_was_served_in_a_batch_goes_behind_the_others() -> None:
    story = Story("a", batching=Batching.WHOLE, batch_max=2)
    story.at(1000.0, request(0))
    story.at(
        1000.0, *[request(number, "x") for number in (1, 2, 3)], request(4, "y"), request(5, "z")
    )
    assert story.at(1000.1, answer("a"))[-1] == "1, 4 -> a together"
    outcomes = replies("a", *[answer("a").reply.outcome] * 2)
    assert story.at(1000.2, outcomes)[-1] == "5, 2 -> a together"


# --- priorities --------------------------------------------------------------------------------


@pytest.mark.parametrize(("low", "first_at"), [(1, SHARE // 2 - 1), (2, SHARE - 1)])
def test_a_lower_priority_has_a_small_share(low: int, first_at: int) -> None:
    story = Story("a")
    story.at(1000.0, request(0), *[request(number, priority=0) for number in range(1, 200)])
    story.at(1000.0, *[request(number, priority=low) for number in range(1000, 1100)])
    order = served(story, 10 * SHARE)
    assert [n for n in order if n >= 1000] == [*range(1000, 1010)]
    assert [at for at, n in enumerate(order) if n >= 1000] == [*range(first_at, 160, SHARE)]


def test_each_lower_priority_gets_one_turn_in_a_round() -> None:
    story = Story("a")
    story.at(1000.0, request(0), *[request(number, priority=0) for number in range(1, 200)])
    story.at(1000.0, *[request(n, priority=1 + n % 2) for n in range(1000, 1100)])
    lower = [n % 2 for n in served(story, 10 * SHARE) if n >= 1000]
    assert Counter(lower) == {0: 10, 1: 10}


# --- any crowd ---------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(30))
def test_no_client_is_served_twice_while_another_waits(seed: int) -> None:
    """Requests of several clients come in any order, alone or together, while others are served."""
    draw = random.Random(seed)
    story, waiting, number = Story("a"), dict[int, tuple[str, int]](), 0
    story.at(1000.0, request(0))
    turn, last_turn = 0, dict[str, int]()
    for _ in range(300):
        arrivals = []
        for _ in range(draw.choice((0, 0, 1, 1, 5))):
            number += 1
            client = draw.choice("xxxxxyz")
            waiting[number] = client, turn
            arrivals.append(request(number, client))
        events: list[Event] = [RequestsArrived(tuple(arrivals))] if draw.random() < 0.5 else []
        story.at(1000.0, *(events if events and arrivals else arrivals))
        if not waiting:
            continue
        [got] = served(story, 1, now=1000.0)
        turn += 1
        client, _ = waiting.pop(got)
        assert got == min([got, *[n for n, (other, _) in waiting.items() if other == client]])
        for other, since in waiting.values():
            began_at = max(since, last_turn.get(other, 0))
            assert other == client or began_at >= last_turn.get(client, 0), f"{other} was next"
        last_turn[client] = turn
