"""The replacement of a slow worker is tried again if it cannot start."""

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster

HANDLER = """
import os, time
if os.path.exists("broken"):
    raise RuntimeError("not now")
def wait(request):
    time.sleep(request)
    return "done"
"""


@pytest.mark.short_limit
def test_a_slow_worker_is_replaced_when_its_code_starts_again(tmp_path):
    (tmp_path / "jobs.py").write_text(HANDLER)
    options = ("-w", "1", *LONG_TIMEOUTS, "--try-timeout", "1s", "--overtime")
    with (
        LaunchedCluster("jobs:wait", *options, cwd=tmp_path) as cluster,
        asker(cluster.address) as client,
    ):
        (tmp_path / "broken").touch()
        client.send(600)
        cluster.wait_for_log("its replacement cannot start")
        (tmp_path / "broken").unlink()
        assert client.ask(0).body == "done"
