"""A request keeps its latest 20 attempts, and their count."""

from balancer import Client
from balancer.protocol.control.queries import ask
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import PATIENCE_S

JOBS = """
from balancer import Retry, current, task

@task(retries=0)
def wait(last):
    if current().attempt < last:
        raise Retry("the lock is taken", after=0.001)
    return "done"
"""


def test_the_reply_and_the_trace_list_the_latest_attempts(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    with (
        LaunchedCluster("jobs:wait", "-w", "1", *LONG_TIMEOUTS, cwd=tmp_path) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        reply = client.send(50)
        assert (reply.body, reply.attempts, len(reply.tried)) == ("done", 50, 20)
        [trace] = ask(cluster.name, "trace")["requests"]
        assert [one["attempt"] for one in trace["tries"]] == list(range(31, 51))
        assert trace["queued_ms"] is None
