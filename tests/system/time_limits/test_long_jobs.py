"""Jobs that take long, and workers that take long to start."""

import time
from collections import Counter
from contextlib import closing

import pytest

from balancer import Client, Unavailable
from balancer.protocol.default_limits import UNSEEN_GRACE_S
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import totals, wait_for_queue, wait_until_all
from tests.support.waiting import NEVER_S, wait_until

GATED_START = "tests.support.handlers.gated_start:work"


@pytest.mark.parametrize(
    ("options", "header", "limit_s"),
    [
        ((), {}, 30),
        ((), {"timeout_ms": 250_000}, 250),
        (("--deadline", "250s"), {}, 250),
        (("--try-timeout", "120s"), {"timeout_ms": 250_000}, 120),
    ],
)
def test_an_attempt_gets_a_longer_timeout_unless_try_timeout_is_set(
    tmp_path, options, header, limit_s
):
    source = "from balancer import current\ndef left(_):\n    return current().remaining_s()\n"
    (tmp_path / "jobs.py").write_text(source)
    with (
        LaunchedCluster("jobs:left", "-w", "1", *options, cwd=tmp_path) as cluster,
        asker(cluster.address) as client,
    ):
        assert limit_s / 2 < client.ask(0, **header).body <= limit_s


def test_a_call_waits_for_a_worker_that_is_starting(gate):
    cluster = LaunchedCluster(GATED_START, "-w", "1", *LONG_TIMEOUTS, env={"START_GATE": gate.path})
    cluster.start()
    with closing(cluster), asker(cluster.address) as client:
        number = client.send({})
        wait_for_queue(cluster, 1)
        time.sleep(UNSEEN_GRACE_S + 0.1)  # the longest wait for a worker that nobody starts
        gate.open()
        assert client.reply(number).status == 200


def test_a_crash_costs_only_its_own_call_where_workers_start_slowly(gate):
    gate.open()
    with (
        LaunchedCluster(
            GATED_START, "-w", "2", *LONG_TIMEOUTS, env={"START_GATE": gate.path}
        ) as cluster,
        asker(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        gate.close()
        numbers = [client.send({"do": "crash"})]
        wait_until_all(cluster, "starting")
        numbers += [client.send({}) for _ in range(20)]
        wait_until(lambda: totals(cluster)["open"] == 21)
        time.sleep(UNSEEN_GRACE_S + 0.1)
        gate.open()
        assert Counter(client.reply(number).reason for number in numbers) == {"": 20, "poisoned": 1}


@pytest.mark.short_limit
def test_a_slow_step_of_a_stream_names_the_flag(tmp_path):
    source = f"import time\ndef steps(_):\n    yield 1\n    time.sleep({NEVER_S})\n"
    (tmp_path / "jobs.py").write_text(source)
    options = ("-w", "1", "--try-timeout", "1s")
    with (
        LaunchedCluster("jobs:steps", *options, cwd=tmp_path) as cluster,
        Client(cluster.address) as client,
        pytest.raises(Unavailable, match="set --try-timeout above your longest job"),
    ):
        list(client.stream(""))
