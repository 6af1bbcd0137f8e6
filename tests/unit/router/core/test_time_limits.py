"""An attempt has one limit, at which its worker is killed."""

import re
from dataclasses import asdict

import pytest

from balancer.config.loading import load
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Batching, Reason
from balancer.router.core.actions import Forward, Refuse
from balancer.router.core.events import RequestsArrived, WorkerReady
from tests.support.core.story import (
    START,
    Story,
    answer,
    comes_up,
    connects,
    leaves,
    request,
    worker_id,
)
from tests.support.manual.pages import page

SET = {"try_timeout": "5s"}
SECTION = page("balancer/docs/reference/timing.md").text.split("## Times for each kind")[1]
TABLE = SECTION.split("\n#")[0]
ROWS = re.findall(r"^\| (an? .*?) \|(.*)\| (\S.*) \| (\d+) s \|$", TABLE, re.M)


def story_of(options: dict[str, str], **setup) -> Story:
    """Return a story with the limits of a cluster that has these options."""
    return Story("a", **setup, **asdict(load(options, [], {}).limits))


def assert_killed_after(story: Story, limit_s: float) -> None:
    assert not any(line.startswith("kill a") for line in story.at(START + limit_s - 0.001))
    assert any(line.startswith("kill a") for line in story.at(START + limit_s))


@pytest.mark.parametrize(
    ("options", "call", "limit_s"),
    [
        ({}, {}, 30),
        ({}, {"once": True}, 30),
        ({}, {"exclusive": True}, 30),
        ({}, {"timeout_s": 5.0}, 30),
        ({}, {"timeout_s": 60.0}, 60),
        ({}, {"timeout_s": 60.0, "is_item": True}, 60),
        ({}, {"timeout_s": 999.0}, 300),
        ({"deadline": "9s"}, {}, 9),
        ({"deadline": "200s"}, {}, 200),
        ({"deadline": "9s"}, {"timeout_s": 20.0}, 20),
        (SET, {}, 5),
        (SET, {"timeout_s": 1.0}, 5),
        (SET, {"timeout_s": 60.0}, 5),
        (SET | {"deadline": "200s"}, {}, 5),
        ({}, {"try_timeout_s": 2.0}, 2),
        ({}, {"try_timeout_s": 30.0, "timeout_s": 60.0}, 30),
        (SET, {"try_timeout_s": 50.0}, 50),
        (SET, {"try_timeout_s": 999.0, "timeout_s": 60.0}, 60),
        (SET, {"try_timeout_s": 2.0, "only_lengthens": True}, 5),
        (SET, {"try_timeout_s": 50.0, "only_lengthens": True}, 50),
        (SET, {"try_timeout_s": 50.0, "timeout_s": 1.0, "only_lengthens": True}, 5),
        ({}, {"try_timeout_s": 30.0, "timeout_s": 60.0, "only_lengthens": True}, 60),
    ],
    ids=str,
)
def test_the_limit_is_the_same_whether_or_not_the_caller_has_left(options, call, limit_s):
    for afterwards in ([], [leaves()]):
        story = story_of(options)
        story.at(START, request(1, **call), *afterwards)
        assert_killed_after(story, limit_s)


def test_with_the_defaults_a_hang_on_both_of_two_workers_ends_in_a_503():
    story = Story("a", "b", replaces_killed=True, **asdict(load({}, [], {}).limits))
    story.at(START, request(1))
    assert story.at(START + 30) == ["kill a for 1", "1 -> b (attempt 2)"]
    assert story.at(START + 60) == [
        "kill b for 1",
        "1 <- 503 exhausted after 2 attempts; a timeout, b timeout; may have run",
    ]


def test_a_limit_that_a_timeout_has_extended_counts_from_the_start_of_the_attempt():
    story = story_of({})
    story.at(START, request(1), request(2, timeout_s=60.0))
    story.at(START + 20, answer("a"))
    assert story.at(START + 60) == ["2 <- 504 deadline after 1 attempt; a timeout; may have run"]
    assert_killed_after(story, 80)


@pytest.mark.parametrize(
    ("options", "timeouts_s", "limit_s"),
    [
        ({}, (None, None), 30),
        ({}, (40.0, 60.0), 60),
        ({}, (60.0, 40.0), 60),
        ({}, (None, 60.0), 60),
        ({}, (None, 5.0), 30),
        (SET, (40.0, 60.0), 5),
    ],
    ids=str,
)
def test_a_batch_may_use_the_longest_timeout_that_its_calls_name(options, timeouts_s, limit_s):
    story = story_of(options | {"batch_max": "2"}, batching=Batching.WHOLE)
    calls = tuple(request(number, timeout_s=one) for number, one in enumerate(timeouts_s, 1))
    assert story.at(START, RequestsArrived(calls)) == ["1, 2 -> a together"]
    assert_killed_after(story, limit_s)


@pytest.mark.parametrize(
    ("has_default_limit", "call", "answered_s", "limit_s"),
    [
        (True, {}, 15, 25),
        (True, {}, 25, 30),
        (True, {}, None, 30),
        (True, {"try_timeout_s": 12.0}, None, 12),
        (False, {}, None, 10),
    ],
)
def test_a_call_to_its_own_cluster_suspends_a_default_limit_within_the_timeout(
    has_default_limit, call, answered_s, limit_s
):
    settings = {name: PoolSettings(routes=(name,)) for name in "xy"}
    story = Story(
        pools={"x": "a", "y": "b"}, settings=settings, has_default_limit=has_default_limit
    )
    story.at(START, request(1, route="x", **call))
    story.at(START + 1, request(2, route="y", outer=1, timeout_s=99.0, try_timeout_s=99.0))
    if answered_s:
        assert story.at(START + answered_s, answer("b")) == ["2 <- 200 from b"]
    assert_killed_after(story, limit_s)


def test_an_attempt_that_lasts_until_its_deadline_gets_a_504_from_a_late_balancer():
    story = Story("a")
    story.at(1000.0, request(1, timeout_s=1.0))
    story.at(1000.001, request(2, timeout_s=1.0))
    story.at(1000.8, answer("a"))
    actions = story.core.expire(1001.01)  # the timer of the first attempt was due at 1001.0
    assert [one.reason for one in actions if isinstance(one, Refuse)] == [Reason.DEADLINE]


# --- the manual's table of all kinds of attempts -----------------------------------------------


def number_after(prefix: str, text: str) -> float | None:
    found = re.search(rf"{prefix}([\d.]+)", text)
    return float(found[1]) if found else None


def test_every_row_is_read() -> None:
    assert len(ROWS) == TABLE.count("\n|") - 2 > 10


@pytest.mark.parametrize("row", ROWS, ids=lambda row: " ".join(row[:2]))
def test_a_row_has_the_times_of_its_attempt(row: tuple[str, ...]) -> None:
    attempt, options, fail_over, kill = row
    flags = re.findall(r"--([\w-]+) ([\w:]+)", options)
    limits = load({name.replace("-", "_"): text for name, text in flags}, [], {}).limits
    task_s = number_after(r"@task\(try_timeout=", attempt)
    ready = WorkerReady(worker_id("a"), task_timeouts_s={"": task_s} if task_s else None)
    call = request(
        1,
        timeout_s=number_after("`timeout=", attempt),
        try_timeout_s=number_after("`(?:try_timeout=|X-Try-Timeout: )", attempt),
        only_lengthens="X-Try-Timeout" in attempt,
        once="once=True" in attempt or "POST" in attempt,
    )
    story = Story("-a", "-b", replaces_killed=True, **asdict(limits))
    story.at(START, connects("a"), ready, call, *comes_up("b"))
    assert_killed_after(story, float(kill))
    has_failed_over = any(isinstance(one, Forward) for one in story.actions)
    assert fail_over == (f"{kill} s" if has_failed_over else "-")
