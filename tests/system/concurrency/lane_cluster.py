"""What the tests of workers with lanes share."""

from contextlib import contextmanager
from pathlib import Path

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import PATIENCE_S, wait_until

HANDLER = "tests.system.concurrency.lane_jobs:Jobs"


class Calls:
    """A client for ``lane_jobs.py``, and what those handlers have recorded."""

    def __init__(self, client: Client, folder: Path) -> None:
        self.client = client
        self.folder = folder

    def submit(self, route, request=None, **options):
        request = {"folder": str(self.folder), **(request or {})}
        return self.client.submit(request, route=route, **options)

    def hold(self, route, count, **options):
        """Submit requests, and wait until all of them wait at the gate."""
        before = len(self.noted("begun"))
        calls = [self.submit(route, {"n": n}, **options) for n in range(count)]
        self.wait_for("begun", before + count)
        return calls

    def noted(self, what):
        """Return the number of the request and the pid, for each time that this has happened."""
        path = self.folder / what
        return (
            [tuple(line.split()) for line in path.read_text().splitlines()] if path.exists() else []
        )

    def wait_for(self, what, count):
        wait_until(lambda: len(self.noted(what)) >= count, what=f"{count} times {what}")

    def finish(self, calls):
        (self.folder / "gate").touch()
        return [call.result(PATIENCE_S) for call in calls]


@contextmanager
def lane_cluster(folder, *arguments, workers=2, lanes=8):
    sizes = "-w", str(workers), "--concurrency", str(lanes)
    with LaunchedCluster(HANDLER, *sizes, *LONG_TIMEOUTS, *arguments) as cluster:
        cluster.wait_for_workers(workers)
        with Client(cluster.address) as client:
            yield cluster, Calls(client, folder)
