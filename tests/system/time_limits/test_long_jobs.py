"""Jobs that take longer than a try should, and workers that take long to start."""

import time
from collections import Counter
from contextlib import closing

import pytest

from balancer import Client, Unavailable
from balancer.core.default_limits import UNSEEN_GRACE_S
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, totals, wait_for_queue, wait_until_all
from tests.support.processes import is_alive
from tests.support.waiting import NEVER_S, Gate, wait_until

TRY_TIMEOUT_S = 0.3
SHORT_TRIES = (*LONG_TIMEOUTS, "--try-timeout", f"{TRY_TIMEOUT_S}s", "--overtime")
GATED_START = "tests.support.handlers.gated_start:work"


@pytest.mark.short_limit
def test_a_long_job_is_answered_by_its_first_run_and_the_next_one_runs_once(record, tmp_path):
    options = ("-w", "2", *SHORT_TRIES, "--hang-kill-after", f"{NEVER_S}s")
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(2)
        number = client.send({"until": f"{tmp_path}/{{attempt}}", "record": record.path})
        record.wait_for_runs(2)
        time.sleep(2)  # the longer this job takes, the more time the next one gets
        Gate(tmp_path / "1").open()
        reply = client.reply(number)
        Gate(tmp_path / "2").open()
        pids = {run["attempt"]: run["pid"] for run in record.runs()}
        assert (reply.status, reply.body["pid"]) == (200, pids[1])
        wait_until_all(cluster, "idle")
        reply = client.ask({"sleep_s": TRY_TIMEOUT_S + 0.1})
        assert (reply.status, reply.fields["attempts"]) == (200, 1)


@pytest.mark.short_limit
def test_a_long_job_frees_its_slot_and_goes_on_while_its_client_waits(record, gate):
    options = ("-w", "1", *SHORT_TRIES, "--hang-kill-after", "1s")
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as other:
        with asker(cluster.address) as client:
            number = client.send({"until": gate.path, "record": record.path}, once=True)
            (first,) = wait_until(record.runs)
            assert other.ask({}).body["pid"] != first["pid"]
            cluster.wait_for_log("set --try-timeout above your longest job")
            gate.open()
            assert client.reply(number).body["pid"] == first["pid"]
            assert len(record.runs()) == 1
            client.send({"sleep_s": NEVER_S, "record": record.path, "name": "hang"})
            (hanging,) = wait_until(lambda: record.runs("hang"))
        wait_until(lambda: not is_alive(hanging["pid"]), what="the hanging worker is killed")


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
