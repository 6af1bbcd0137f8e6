"""A run ends at its limit, whether or not its caller waits, and only then its request goes on."""

import sys
from contextlib import contextmanager
from itertools import groupby

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import paused, wait_until_all
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

JOBS = "tests.system.time_limits.logged_runs"
LIMIT_S = 4.0
"""Long enough for a run to begin on a busy machine."""
LIMIT = {"try_timeout_ms": int(1000 * LIMIT_S)}


@contextmanager
def started(handler, *options):
    with (
        LaunchedCluster(f"{JOBS}:{handler}", *LONG_TIMEOUTS, *options) as cluster,
        asker(cluster.address) as client,
    ):
        wait_until_all(cluster, "idle")
        yield cluster, client


def pid_of_first_run(path):
    return int(wait_until(lambda: path.exists() and path.read_text()).split()[0])


def events(path):
    """Return what the runs have done, in order and without repeats of the same event."""
    return [event for event, _ in groupby(path.read_text().split()[1::2])]


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize(
    ("once", "status", "last_event"),
    [(False, 200, "again"), (True, 503, "unwinds")],
    ids=["next run", "error"],
)
def test_a_request_goes_on_only_when_its_killed_process_has_ended(
    tmp_path, once, status, last_event
):
    path = tmp_path / "events"
    with started("work", "-w", "3") as (cluster, client):
        with paused(cluster.launcher.pid):  # so nobody carries out the kill
            number = client.send(str(path), once=once, **LIMIT)
            pid = pid_of_first_run(path)
            assert client.ask(LIMIT_S + 1).status == 200  # the limit has passed
            assert (is_alive(pid), events(path), client.owed) == (True, ["runs"], 1)
        reply = client.reply(number)
        at_the_reply = events(path)
        wait_until(lambda: not is_alive(pid))
    assert (reply.status, [why for _, why in reply.tried]) == (status, ["timeout"])
    assert at_the_reply == events(path) == ["runs", last_event]


@pytest.mark.short_limit
@pytest.mark.parametrize(
    ("once", "status", "later_events"),
    [(False, 200, ["again"]), (True, 503, [])],
    ids=["next run", "error"],
)
def test_a_request_goes_on_only_when_its_cancelled_lane_has_ended(
    tmp_path, once, status, later_events
):
    path = tmp_path / "events"
    with started("work_in_lane", "-w", "2", "--concurrency", "2") as (_, client):
        assert client.ask(str(path), once=once, try_timeout_ms=2000).status == status
        assert events(path) == ["runs", "unwinds", *later_events]


@pytest.mark.parametrize("how", ["disconnects", "times out"])
def test_a_run_whose_caller_has_left_gets_its_whole_limit_and_does_not_unwind(tmp_path, how):
    """An earlier run with the same limit, whose caller waits, shows when that limit is over."""
    awaited, left = tmp_path / "awaited", tmp_path / "left"
    with started("work", "-w", "2") as (cluster, client):
        number = client.send(str(awaited), once=True, **LIMIT)
        pid_of_first_run(awaited)
        with asker(cluster.address) as leaving:
            if how == "times out":
                assert leaving.ask(str(left), timeout_ms=3000, **LIMIT).status == 504
            else:
                leaving.send(str(left), **LIMIT)
            pid = pid_of_first_run(left)
        reply = client.reply(number)
        wait_until(lambda: not is_alive(pid))
        wait_until(lambda: cluster.log().count("hangs in request") == 2)
        assert reply.fields["request"] in cluster.wait_for_log("hangs in request")
    assert (events(awaited), events(left)) == (["runs", "unwinds"], ["runs"])
