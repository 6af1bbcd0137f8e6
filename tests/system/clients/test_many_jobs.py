"""Many jobs on a real cluster, which together take longer than the timeout of each."""

import pytest

from balancer import Cluster, DeadlineExceeded
from tests.support.handlers import embedded_jobs as jobs
from tests.support.waiting import wait_until
from tests.system.clients.held_requests import Requests

TIMEOUT_S = 2


@pytest.mark.short_limit
def test_items_that_wait_for_longer_than_their_timeout_run_once(tmp_path):
    requests = Requests(tmp_path)
    with Cluster(jobs.note_and_wait, workers=1, **jobs.LONG_LIMITS) as cluster:
        first = cluster.submit(requests.held("first"))
        requests.wait_for("first")

        def payloads():
            yield from map(requests.quick, "abc")
            with pytest.raises(DeadlineExceeded):  # so the items have waited for longer
                cluster.call(requests.quick("late"), timeout=1.1 * TIMEOUT_S)
            requests.release("first")

        assert list(cluster.map(payloads(), timeout=TIMEOUT_S, once=True)) == [*"abc"]
        assert first.result() == "first"
    assert requests.begun() == ["first", *"abc"]


def test_a_call_does_not_overtake_the_submitted_calls_of_its_client(tmp_path):
    requests = Requests(tmp_path)
    with Cluster(jobs.note_and_wait, workers=1, deadline_max=600, try_timeout=20) as cluster:
        cluster.submit(requests.held("a"))
        for name in "bcd":
            cluster.submit(requests.quick(name))
        cluster.submit(requests.quick("e"), timeout=600)
        wait_until(lambda: cluster.status()["queue"]["length"] == 4)
        requests.release("a")
    assert requests.begun() == [*"abcde"]


def test_a_call_takes_turns_with_a_map_which_runs_nothing_after_its_end(tmp_path):
    requests = Requests(tmp_path)
    with Cluster(jobs.note_and_wait, workers=1, **jobs.LONG_LIMITS) as cluster:

        def payloads():
            yield requests.held("a")
            yield from map(requests.quick, "bc")
            yield requests.held("d")
            yield requests.quick("e")
            cluster.submit(requests.quick("call"))
            wait_until(lambda: cluster.status()["queue"]["length"] == 5)
            requests.release("a")

        results = cluster.map(payloads())
        assert [next(results) for _ in "abc"] == [*"abc"]
        requests.wait_for("d")
        results.close()
        wait_until(lambda: cluster.status()["queue"]["length"] == 0)
        requests.release("d")
        assert cluster.call(requests.quick("last")) == "last"
    assert requests.begun() == ["a", "b", "call", "c", "d", "last"]
