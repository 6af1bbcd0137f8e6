"""A program that is suspended, as by Ctrl-Z, gets its results when it goes on."""

import pytest

from balancer.protocol.net.keys.curve import new_secret
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import paused, totals
from tests.support.machines.key_files import write_keys
from tests.support.programs import program
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.clients import suspended_program
from tests.system.clients.suspended_program import PAGES

RENDER = (f"{suspended_program.__name__}:render", "-w", "1", *LONG_TIMEOUTS)


@pytest.mark.parametrize(
    ("reader", "has_key"), [("read_map", False), ("read_map", True), ("read_async_map", False)]
)
def test_a_map_loses_no_result(reader, has_key, gate, tmp_path):
    key = [write_keys(tmp_path / "key", new_secret())] if has_key else []
    with (
        LaunchedCluster(*RENDER, *(("--key", *key) if key else ())) as cluster,
        program("-m", suspended_program.__name__, reader, cluster.address, gate.path, *key) as one,
    ):
        wait_until(lambda: totals(cluster)["open"] == PAGES)
        with paused(one.pid):
            gate.open()
            wait_until(lambda: totals(cluster)["open"] == 0)
        assert one.communicate(timeout=PATIENCE_S) == (f"{PAGES}\n", "")
