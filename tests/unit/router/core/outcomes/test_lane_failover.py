"""A request that fails in a lane is not blamed for what its neighbours may have done."""

import pytest

from tests.support.core.story import (
    Story,
    dies,
    request,
)
from tests.unit.router.core.steps import answer_in, blocked, successor


@pytest.mark.parametrize(("blocker", "is_poisoned"), [(0, False), (1, True), (2, False)])
def test_a_timeout_in_a_blocked_loop_is_a_strike_only_for_the_blocker(blocker, is_poisoned) -> None:
    story = Story("a", "-b", "-c", "-d", lanes=4, strikes=1)
    story.at(1000.0, request(1), request(2, once=True))
    story.at(1002.0, blocked("a", blocker), *successor("b"), *successor("c"), *successor("d"))
    [said] = [line for line in story.at(1010.0) if line.startswith("1 ")]
    assert said.startswith("1 <- 500 poisoned" if is_poisoned else "1 -> b (attempt 2)")


@pytest.mark.parametrize(("requests", "is_poisoned"), [((1,), True), ((1, 2), False)])
def test_a_death_is_a_strike_only_for_a_request_that_ran_alone(requests, is_poisoned) -> None:
    story = Story("a", "-b", lanes=4, strikes=1)
    story.at(1000.0, *map(request, requests), *successor("b"))
    said = story.at(1001.0, dies("a"))
    assert [" poisoned " in line for line in said] == [is_poisoned] * len(requests)


def test_the_next_attempt_avoids_the_process_in_which_the_first_has_hung() -> None:
    story = Story("a", "-b", lanes=4)
    story.at(1000.0, request(1))
    assert story.at(1010.0) == ["cancel 1 in a"]
    assert story.at(1010.1, answer_in("a", 1)) == []
    assert story.at(1011.0, *successor("b")) == ["1 -> b (attempt 2)"]
