"""A balancer that waits for a worker at an endpoint does not take the worker's port as its own."""

from contextlib import ExitStack

import pytest

from balancer.protocol.net.listener import listen_tcp
from tests.support.cluster import LaunchedCluster
from tests.support.machines.source_ports import PORT, few_source_ports, wait_for_tries


@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]"])
def test_the_port_of_an_endpoint_stays_free(host, tmp_path):
    config = tmp_path / "cluster.toml"
    config.write_text(f'[[pool]]\nname = "late"\nendpoints = ["tcp://{host}:{PORT}"]\n')
    cluster = LaunchedCluster("--config", str(config), bind=f"ipc://{tmp_path}/front")
    with few_source_ports(), ExitStack() as stack:
        cluster.start()
        stack.callback(cluster.close)
        wait_for_tries(7)
        listen_tcp(host.strip("[]"), PORT).close()
