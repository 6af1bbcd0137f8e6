"""A request that fails in a lane is not blamed for what its neighbours may have done."""

import pytest

from tests.support.core.story import (
    Story,
    dies,
    request,
)
from tests.unit.core.steps import blocked, successor


@pytest.mark.parametrize("blocker", [0, 2])
def test_a_request_in_two_loops_that_others_block_goes_to_a_third_worker(blocker) -> None:
    story = Story("a", "-b", "-c", lanes=4, overtime=True)
    story.at(1000.0, request(1, timeout_s=300.0), request(2, once=True, timeout_s=300.0))
    story.at(1002.0, blocked("a", 2), *successor("b"))
    assert story.at(1010.0) == ["1 -> b (attempt 2)"]
    story.at(1010.0, request(3, once=True, timeout_s=300.0))
    story.at(1012.0, blocked("b", blocker), *successor("c"), *successor("a#2"))
    assert story.at(1021.0)[0].endswith("(attempt 3)")


@pytest.mark.parametrize(("requests", "is_poisoned"), [((1,), True), ((1, 2), False)])
def test_a_death_is_a_strike_only_for_a_request_that_ran_alone(requests, is_poisoned) -> None:
    story = Story("a", "-b", lanes=4, strikes=1)
    story.at(1000.0, *map(request, requests), *successor("b"))
    said = story.at(1001.0, dies("a"))
    assert [" poisoned " in line for line in said] == [is_poisoned] * len(requests)


def test_the_next_attempt_avoids_the_process_in_which_the_first_still_runs() -> None:
    story = Story("a", "-b", lanes=4, overtime=True)
    story.at(1000.0, request(1))
    assert story.at(1011.0) == []
    assert story.at(1011.0, *successor("b")) == ["1 -> b (attempt 2)"]
