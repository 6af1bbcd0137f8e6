"""A balancer that was paused does not blame its workers for the time it lost."""

import time

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, Cluster
from tests.support.clusters.steps import WORK, balancer_pid, paused, wait_until_all
from tests.support.waiting import wait_until

pytestmark = pytest.mark.req_rep

TRY_TIMEOUT_S = 0.5


def test_a_reply_that_came_during_the_pause_counts_although_its_timeout_is_over(record, gate):
    """A slow machine may miss the timeout itself, and a balancer that looks at its timers first
    may be lucky. So it takes three successes in a row."""
    # Without an idle worker the balancer naps, and reads again after each nap in any case.
    with Cluster(WORK, "-w", "2", *LONG_TIMEOUTS) as cluster, asker(cluster.address) as client:
        pid = balancer_pid(cluster)

        def is_answered_at_first_try():
            wait_until_all(cluster, "idle")
            gate.close()
            runs, job = len(record.runs()), {"until": gate.path, "record": record.path}
            number = client.send(job, try_timeout_ms=int(TRY_TIMEOUT_S * 1000))
            wait_until(lambda: len(record.runs()) > runs or client.receive(0))
            with paused(pid):
                gate.open()
                time.sleep(TRY_TIMEOUT_S + 0.1)
            reply = client.reply(number)
            return (reply.status, reply.tried) == (200, [])

        wait_until(lambda: all(is_answered_at_first_try() for _ in range(3)))
        assert [worker["restarts"] for worker in cluster.look()["workers"]] == [0, 0]
