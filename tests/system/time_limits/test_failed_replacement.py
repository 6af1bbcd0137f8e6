"""The replacement of a worker that cannot cancel a request is tried again if it cannot start."""

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import wait_until

HANDLER = """
import asyncio, os
if os.path.exists("broken"):
    raise RuntimeError("not now")
async def wait(request):
    while request:
        open(request, "w").close()
        try:
            await asyncio.sleep(600)
        except asyncio.CancelledError:
            pass
    return os.getpid()
"""


@pytest.mark.short_limit
def test_a_worker_that_cannot_cancel_is_replaced_when_its_code_starts_again(tmp_path):
    (tmp_path / "jobs.py").write_text(HANDLER)
    options = ("-w", "1", *LONG_TIMEOUTS, "--concurrency", "3")
    with (
        LaunchedCluster("jobs:wait", *options, cwd=tmp_path) as cluster,
        asker(cluster.address) as client,
    ):
        old = client.ask("").body
        (tmp_path / "broken").touch()
        client.send("neighbour")  # which keeps the old process from being killed
        wait_until((tmp_path / "neighbour").exists)
        client.send("stubborn", try_timeout_ms=1000)
        cluster.wait_for_log("its replacement cannot start")
        (tmp_path / "broken").unlink()
        cluster.wait_for_log(f"old pid {old})")
        reply = client.ask("")
        assert (reply.status, reply.body != old) == (200, True)
