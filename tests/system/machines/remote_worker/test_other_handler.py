"""A remote worker that runs another handler than its pool gets none of the pool's requests."""

import signal

import pytest

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.machines.remote_worker import SECRET, Worker, wait_for_links
from tests.support.waiting import PATIENCE_S, wait_until

WHY = "it runs math:ceil, not math:floor: check its address"


@pytest.mark.parametrize(
    ("concurrency", "secrets"),
    [("1", ()), ("2", ()), ("1", (SECRET,))],
    ids=["plain", "lanes", "key"],
)
def test_it_serves_only_once_the_pool_has_its_handler(tmp_path, concurrency, secrets):
    config = tmp_path / "cluster.toml"
    arguments = "--concurrency", concurrency
    with Worker(tmp_path, "math:ceil", secrets=secrets, arguments=arguments) as worker:
        pool = '[[pool]]\nname = "p"\nworkers = 1\npolicy = "round_robin"\n'
        pool += f'endpoints = ["{worker.address}"]\n'
        config.write_text(f'{pool}handler = "math:floor"')
        options = "--config", str(config), *(("--key", str(worker.key)) if secrets else ())
        with (
            LaunchedCluster(*options, bind=f"ipc://{tmp_path}/s") as cluster,
            Client(cluster.address, timeout=PATIENCE_S) as client,
        ):
            wait_until(lambda: WHY in cluster.worker("p-r1")["why"], what="the reason")
            assert [client.send(1.5).body for _ in range(4)] == [1] * 4
            cluster.wait_for_log(WHY)

            config.write_text(f'{pool}handler = "math:ceil"')
            cluster.launcher.send_signal(signal.SIGHUP)
            wait_for_links(cluster, 1)
