"""The log messages about workers with lanes name the worker, the request and the fix."""

import pytest

from balancer.config.cluster import Config
from balancer.router.core.actions import Cancel
from balancer.router.core.events import WorkerBlocked
from balancer.router.reports import concurrency_messages
from balancer.router.reports.log_messages import LogMessage
from tests.unit.router.reports.monitored_core import A, R
from tests.unit.router.reports.watched_core import Watched


def test_a_cancelled_request_is_named_with_the_limit_to_raise():
    action = Cancel(A, (R,), task_timeout_s=2.0)
    message = concurrency_messages.cancelled(action, "boot-7", False, "--try-timeout")
    assert message.text.startswith("request boot-7 hangs in a-1 and is cancelled; ")
    assert message.text.endswith("raise @task(try_timeout=2)")
    assert message.fields == {"event": "cancelled", "worker": "a-1", "request": "boot-7"}


@pytest.mark.parametrize(("name", "blocker"), [("boot-7", " by request boot-7"), (None, "")])
def test_the_request_that_blocks_a_loop_is_named_if_it_is_known(name, blocker):
    text = concurrency_messages.blocked(WorkerBlocked(A, 1, 2.0), name, "--concurrency").text
    assert text.startswith(f"the event loop of a-1 has been blocked{blocker} for 2")


def test_the_neighbours_of_a_failed_request_are_counted_in_its_message():
    alone = LogMessage("warning", "a-1 died", {})
    assert concurrency_messages.with_neighbours(alone, 0) == alone
    message = concurrency_messages.with_neighbours(alone, 2)
    assert message.text == "a-1 died; the same failure hit 2 more requests"
    assert message.fields == {"neighbours": 2}


@pytest.mark.parametrize(
    ("lanes", "fix"), [(1, "set --concurrency N"), (4, "raise --concurrency above 4")]
)
def test_the_advice_about_streams_depends_on_whether_the_pool_has_lanes(lanes, fix):
    pool = Watched(lanes).core.pools.named("a")
    assert fix in concurrency_messages.held_by_streams(pool, Config()).text
