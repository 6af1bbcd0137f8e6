"""A client with few requests, beside one that has filled the queue."""

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, wait_for_queue

HEAVY, LIGHT = 20, 3


def test_the_requests_of_one_client_do_not_wait_for_all_of_another(record, gate):
    job = {"until": gate.path, "record": record.path}
    with (
        LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster,
        asker(cluster.address) as heavy,
        asker(cluster.address) as light,
    ):
        sent = [(heavy, heavy.send({**job, "name": "heavy"})) for _ in range(1 + HEAVY)]
        wait_for_queue(cluster, HEAVY)
        sent += [(light, light.send({**job, "name": "light"})) for _ in range(LIGHT)]
        wait_for_queue(cluster, HEAVY + LIGHT)
        gate.open()
        assert {client.reply(number).status for client, number in sent} == {200}
    queued = [run["name"] for run in record.every_run()][1:]
    assert queued[: 2 * LIGHT].count("light") == LIGHT
