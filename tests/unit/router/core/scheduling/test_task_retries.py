"""A request goes to no worker that would refuse it because of ``@task(retries=…)``."""

from dataclasses import replace

import pytest

from tests.support.core.story import (
    Story,
    connects,
    crashes,
    empty,
    forwarded_to,
    garbled,
    nothing,
    ready,
    request,
)


def story_with(lanes=1, limits=(), **retries):
    """Each keyword has the letters of a pool's slots, and gives the ``retries`` of its task."""
    pools = {slots: " ".join(f"-{slot}" for slot in slots) for slots in retries}
    story = Story(pools=pools, **dict(limits))
    for slots, number in retries.items():
        told = None if number is None else {"": number}
        for slot in slots:
            story.at(1000.0, connects(slot), replace(ready(slot, lanes=lanes), task_retries=told))
    return story


def tried(story):
    return [one.why for one in story.refusal().tried]


@pytest.mark.parametrize(
    ("fails", "why"), [(crashes, "died"), (garbled, "garbled"), (nothing, "empty")]
)
@pytest.mark.parametrize("retries", [0, 1])
def test_the_request_ends_with_its_last_run(fails, why, retries):
    story = story_with(abcd=retries)
    said = story.at(1000.0, request(1))
    for _ in range(retries + 1):
        said = story.at(1000.1, fails(forwarded_to(said)))
    assert (story.refusal().reason, tried(story)) == ("exhausted", [why] * (retries + 1))
    assert story.refusal().detail.endswith(f"@task(retries={retries}) allows no further run")


@pytest.mark.parametrize("slots", ["a", "abc"])
def test_it_ends_after_a_timeout(slots):
    story = story_with(**{slots: 0})
    story.at(1000.0, request(1))
    story.at(1010.0)
    assert tried(story) == ["timeout"]
    assert "retries=0" in story.refusal().detail


def test_it_ends_after_the_death_of_a_worker_with_lanes():
    story = story_with(lanes=4, abc=0)
    story.at(1000.0, request(1))
    story.at(1000.1, crashes("a"))
    assert tried(story) == ["died"]


def test_the_third_strike_is_poison_even_if_no_retry_is_left():
    story = story_with(abcdefghij=2)
    said = story.at(1000.0, request(1))
    for _ in range(3):
        said = story.at(1000.1, crashes(forwarded_to(said)))
    assert story.refusal().reason == "poisoned"


def test_a_declined_request_has_not_run():
    story = story_with(ab=0)
    story.at(1000.0, request(1))
    assert story.at(1000.1, empty("a")) == ["1 -> b (attempt 2)"]


def test_only_a_later_pool_with_a_retry_left_gets_the_request():
    story = story_with(ab=0, cd=0, e=None)
    story.at(1000.0, request(1))
    assert story.at(1000.1, crashes("a")) == ["1 -> e (attempt 2)"]


@pytest.mark.parametrize(("retries", "expected"), [(0, []), (1, ["1 -> b beside a (attempt 2)"])])
def test_a_hedge_needs_a_retry(retries, expected):
    story = story_with(limits={"hedge_after": 1.0, "tries_per_hedge": 1}, ab=retries)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == expected
