"""Each refusal has a text with its status, and a hint that fits what has happened."""

import pytest

from balancer.core.events import STATUS, Reason
from balancer.core.requests.error_texts import ERRORS
from tests.support.core.story import START, Story, dies, nothing, request


@pytest.mark.parametrize("reason", Reason)
def test_the_text_of_a_reason_begins_with_its_status(reason):
    assert ERRORS[reason].startswith(f"Error {STATUS[reason]}: ")


@pytest.mark.parametrize(
    ("once", "failure", "hint"),
    [
        (True, dies("a"), "marked once: not sent to another worker"),
        (False, nothing("a"), "a returned None or an empty text"),
    ],
)
def test_the_hint_explains_the_last_attempt(once, failure, hint):
    story = Story("a")
    story.at(START, request(1, once=once), failure)
    assert story.refusal().detail.startswith(hint)


@pytest.mark.parametrize(
    ("timeout_s", "hint"),
    [(1.0, "give the call a longer timeout, up to"), (5.0, "no call gets more time than")],
)
def test_the_hint_after_a_deadline_says_whether_a_longer_timeout_is_possible(timeout_s, hint):
    story = Story("a", deadline_s=5.0, deadline_max_s=5.0)
    story.at(START, request(1, timeout_s=timeout_s))
    story.at(START + timeout_s)
    assert story.refusal().detail.endswith(f"{hint} deadline_max, which is 5 s")
