"""A local worker that takes long to send its result is not dead."""

import ctypes
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from balancer.router.links.worker_heartbeat import SILENCE_MAX_S
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK

PTRACE_SEIZE, PTRACE_INTERRUPT, PTRACE_DETACH = 0x4206, 0x4207, 17


@contextmanager
def without_io_thread(pid):
    """Give libzmq's I/O thread no processor time, as on a very busy machine."""
    names = Path(f"/proc/{pid}/task").glob("*/comm")
    [thread] = [int(name.parent.name) for name in names if "ZMQbg/IO" in name.read_text()]
    ptrace = ctypes.CDLL(None).ptrace
    if ptrace(PTRACE_SEIZE, thread, None, None):
        pytest.skip("this process may not trace another")
    try:
        assert ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
        yield
    finally:
        ptrace(PTRACE_DETACH, thread, None, None)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells that a process is frozen")
@pytest.mark.real_limits
@pytest.mark.parametrize("options", [(), ("--concurrency", "2")], ids=str)
def test_the_first_attempt_counts_although_its_result_is_long_on_its_way(options, record, gate):
    with (
        LaunchedCluster(WORK, "-w", "1", *options, *LONG_TIMEOUTS) as cluster,
        asker(cluster.address) as client,
    ):
        number = client.send({"until": gate.path, "record": record.path})
        record.wait_for_runs(1)
        pid = cluster.wait_for_holder()["pid"]
        with without_io_thread(pid):
            gate.open()
            time.sleep(2 * SILENCE_MAX_S)
        reply = client.reply(number)
    assert (reply.status, reply.tried, reply.body["pid"]) == (200, [], pid)
