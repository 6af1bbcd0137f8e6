"""A response with a known length outlasts the replacement of its worker while it makes progress.

The end of an endless stream in the same process shows that the time for streams is over.
"""

import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, IncompleteRead

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, Worker, wait_for_links
from tests.support.ports import free_address
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.concurrency.download_apps import LENGTH
from tests.system.concurrency.lane_cluster import Calls

BOTH = pytest.mark.parametrize("app", ["asgi", "wsgi"])
APPS = "tests.system.concurrency.download_apps"
TIMEOUTS = "--deadline", "3s", "--try-timeout", "2.5s"
"""A part that takes longer than try_timeout ends its download, and a busy machine may pause a
worker for a second."""
LIMITS = *TIMEOUTS, "--drain-timeout", "0.2s"
LANES = "--concurrency", "8", "--stop-grace", "0.5s"


class Site:
    """Makes requests to ``download_apps.py``."""

    def __init__(self, folder, stack):
        self.port = int(free_address().rpartition(":")[2])
        self.options = "--http", f"127.0.0.1:{self.port}"
        self.folder = folder
        self._stack = stack

    def get(self, path):
        return HttpClient(self.port).get(f"{path}?{self.folder}")

    def open(self, path):
        connection = HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)
        self._stack.enter_context(closing(connection))
        connection.request("GET", f"{path}?{self.folder}")
        response = self._stack.enter_context(connection.getresponse())
        assert response.status == 200
        return response

    def open_gate(self):
        (self.folder / "gate").touch()


@contextmanager
def served(folder, app, *options):
    with ExitStack() as stack:
        site = Site(folder, stack)
        with LaunchedCluster(
            "--app", f"{APPS}:{app}", "-w", "1", *site.options, *LANES, *options
        ) as one:
            one.wait_for_workers(1)
            yield one, site


def wait_until_cut(response):
    def is_cut():
        try:
            return not response.read1()
        except IncompleteRead, ConnectionError:
            return True

    wait_until(is_cut, what="the end of a stream")


def recycle(cluster, site):
    for _ in range(20):
        site.get("/pid")


CAUSES = {
    "max_requests": recycle,
    "restart": lambda cluster, _: command_here("restart", "--name", cluster.name),
    "reload": lambda cluster, _: cluster.launcher.send_signal(signal.SIGHUP),
    "drain": lambda cluster, _: command_here(
        "drain", cluster.look()["workers"][0]["name"], "--name", cluster.name
    ),
    "replace_worker": lambda _, site: site.get("/replace"),
    "hung_thread": lambda _, site: site.get("/hang"),
}


@pytest.mark.gate_takes_each_value
@pytest.mark.short_limit
@pytest.mark.parametrize(
    ("cause", "app"),
    [
        *[(cause, "wsgi") for cause in CAUSES],
        *[(cause, "asgi") for cause in ("max_requests", "replace_worker", "hung_thread")],
    ],
)
def test_downloads_are_complete_and_streams_without_progress_or_length_end(tmp_path, cause, app):
    with served(tmp_path, app, *LIMITS, "--max-requests", "20") as (cluster, site):
        pid = int(site.get("/pid").text)
        download, unread, *others = map(site.open, ["/download", "/large", "/endless", "/stalled"])
        CAUSES[cause](cluster, site)
        for response in others:
            wait_until_cut(response)
        site.open_gate()
        assert [len(download.read()), len(unread.read())] == [LENGTH, LENGTH]
        wait_until(lambda: not is_alive(pid), what="the end of the old process")


@BOTH
def test_a_download_may_begin_after_the_grace_of_a_spoilt_worker(tmp_path, app):
    limits = *LONG_TIMEOUTS, *LANES, "--drain-timeout", "0.2s"
    with ThreadPoolExecutor(1) as threads, served(tmp_path, app, *limits) as (_, site):
        endless = site.open("/endless")
        late = threads.submit(site.get, "/late")
        Calls(None, tmp_path).wait_for("begun", 2)
        site.get("/replace")
        wait_until_cut(endless)
        site.open_gate()
        assert len(late.result(PATIENCE_S).body) == LENGTH


@pytest.mark.short_limit
def test_a_stop_ends_a_download_after_its_drain_timeout(tmp_path):
    with served(tmp_path, "wsgi", *LIMITS) as (cluster, site):
        download = site.open("/download")
        cluster.launcher.terminate()
        wait_until_cut(download)
        assert cluster.launcher.wait(PATIENCE_S) == 0


@pytest.mark.short_limit
def test_a_worker_with_a_key_finishes_its_download_before_it_is_replaced(tmp_path):
    with ExitStack() as stack:
        worker = stack.enter_context(Worker(tmp_path, f"{APPS}:wsgi", arguments=("--app", *LANES)))
        site = Site(tmp_path, stack)
        config = tmp_path / "cluster.toml"
        config.write_text(f'app = "{APPS}:wsgi"\n[[pool]]\nendpoints = ["{worker.address}"]\n')
        options = "--config", str(config), "--key", write_keys(tmp_path / "cluster.key", SECRET)
        with LaunchedCluster(
            *options, *site.options, *LIMITS, bind=f"ipc://{tmp_path}/s"
        ) as cluster:
            wait_for_links(cluster, 1)
            download, *others = map(site.open, ["/download", "/endless", "/stalled"])
            site.get("/replace")
            for response in others:
                wait_until_cut(response)
            site.open_gate()
            assert len(download.read()) == LENGTH
            worker.wait_for_log("is ready on", times=2)
