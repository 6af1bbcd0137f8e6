"""A cluster whose handlers start programs and use memory, and how to send it requests."""

from contextlib import contextmanager
from types import SimpleNamespace

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = "tests.support.containment.jobs"
LIMIT = ("--memory-limit", "100MiB")


@contextmanager
def local(handler, *options, **keywords):
    with (
        LaunchedCluster(handler, "-w", "1", *LONG_TIMEOUTS, *options, **keywords) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        yield SimpleNamespace(client=client, cluster=cluster, log=cluster.log)


def worker_of(folder):
    begun = folder / "begun"
    return int(wait_until(lambda: begun.exists() and begun.read_text()))


def next_worker(site, old):
    """Return the pid of the next process. Requests do not wait long for a remote one."""

    def ask():
        reply = site.client.send(0, route="pid")
        return reply.status == 200 and reply.body != old and reply.body

    return wait_until(ask)


def submit(site, route, folder, how=None, **options):
    next_worker(site, None)
    request = {"folder": str(folder), "how": how} if how is not None else str(folder)
    return site.client.submit(request, route=route, **options)
