"""Readiness, ``top`` and the balancer's log for pools with a range, without a cluster."""

import pytest

from balancer.cli.top.header import processes
from balancer.cli.top.styled_text import WARNING
from balancer.control.readiness import why_not_ready
from balancer.core.default_limits import Limits
from balancer.core.events import IdleAnswered, Reconfigured, SlotRemoved, SlotSpare, WorkerId
from balancer.core.pool_settings import PoolSettings, WorkerRange
from balancer.server.reports.monitoring import Monitoring
from tests.support.fakes.fake_cluster import pool, status, worker
from tests.support.top.screen import NOW, model_of, shown
from tests.unit.server.reports.watched_core import FIRST, Watched

STARTS_ON_DEMAND = worker("a-1", "starting", is_scaling=True)
STOPS = worker("a-2", "stopping", is_scaling=True)


def status_with_range(*workers, spare):
    number = sum(1 for one in workers if one["state"] != "stopping")
    found = status("shop", *workers)
    found["pools"] = [pool("a", number, workers_min=0, workers_max=number + spare, spare=spare)]
    return found


@pytest.mark.parametrize(
    ("workers", "spare", "is_ready"),
    [
        ([], 4, True),
        ([STARTS_ON_DEMAND], 0, True),
        ([STOPS], 1, True),
        ([worker("a-1", "drained")], 1, True),
        ([worker("a-1", "drained")], 0, False),
        ([worker("a-1", "down")], 3, False),
        ([worker("a-1", "failed")], 3, False),
        ([worker("a-1", "starting")], 3, False),
        ([worker("b-1", "down")], 3, True),
    ],
)
def test_a_pool_that_starts_workers_on_demand_is_ready(workers, spare, is_ready):
    trouble = why_not_ready(status_with_range(*workers, spare=spare))
    assert trouble == ("" if is_ready else "0 in rotation")


def test_a_start_on_demand_is_not_enough_without_a_balancer():
    found = status_with_range(STARTS_ON_DEMAND, spare=0) | {"pools": [], "totals": {}}
    assert why_not_ready(found) == "the balancer does not answer"


@pytest.mark.parametrize(
    ("workers", "text", "has_warning"),
    [
        ([], "workers start on demand   pool a 0 of 0..3", False),
        ([STARTS_ON_DEMAND, STOPS], "pool a 1 of 0..4", False),
        ([worker("a-1", "down")], "pool a 1 of 0..4", True),
    ],
)
def test_top_shows_the_range_and_warns_only_of_trouble(workers, text, has_warning):
    model = model_of()
    model.on_message(NOW, status_with_range(*workers, spare=3))
    assert text in shown(model)
    styles = [span.style for line in processes(model, 80) for span in line.spans]
    assert (WARNING in styles) == has_warning


def test_a_command_in_top_goes_to_the_chosen_worker_although_it_has_stopped_since():
    model = model_of(worker("a-1"), worker("a-2"))
    model.on_key(NOW, "down")
    model.on_key(NOW, "x")
    model.on_message(NOW, status_with_range(worker("a-1"), spare=1))
    assert model.on_key(NOW, "y").worker == "a-2"


def test_background_work_is_logged_once_for_each_process():
    monitoring = Monitoring(str)

    def lines(incarnation, work):
        messages = monitoring.record(NOW, IdleAnswered(WorkerId("a-1", incarnation), work), [])
        return [(message.level, message.text) for message in messages]

    line = ("info", "worker a-1 stays although it is idle: it has background work (task 'x')")
    assert lines(1, "") == []
    assert lines(1, "task 'x'") == [line]
    assert lines(1, "task 'y'") == []
    assert lines(2, "task 'x'") == [line]


def watched_with_range():
    """Return a core whose pool has one worker and the range 0..2, and its monitoring."""
    watched = Watched(lanes=1)
    settings = {"a": PoolSettings(range=WorkerRange(0, 1))}
    watched.tell(Reconfigured(Limits(), ("a",), settings))
    watched.tell(SlotSpare("a-2", "a"))
    return watched


def test_a_worker_that_is_asked_for_background_work_shows_as_idle():
    watched = watched_with_range()
    watched.wait_until(Limits().scale_down_after_s)
    assert watched.core.pools.find(FIRST).state == "asked"
    figures = watched.monitoring.snapshot(watched.core, watched.now)
    assert figures["workers"]["a-1"]["state"] == "idle"
    watched.tell(IdleAnswered(FIRST))
    assert watched.core.pools.find(FIRST) is None
    assert watched.lines == []


def test_a_pool_that_grows_gets_no_advice_about_streams():
    watched = watched_with_range()
    watched.open_stream()
    watched.wait_until(2.0)
    watched.ask()
    assert list(watched.monitoring.advice(watched.core, watched.now)) == []
    watched.tell(SlotRemoved("a-2"))
    assert len(list(watched.monitoring.advice(watched.core, watched.now))) == 1
