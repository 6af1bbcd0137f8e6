"""A bare port is on loopback, 0 takes a free one, and the cluster tells which."""

import os
import re
import signal
from functools import partial

import httpx
import psutil
import pytest

from balancer import Cluster
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

ECHO = "workers.demo:echo"
LOOPBACK = r"http://127\.0\.0\.1:[1-9]\d*"


def echoed(url):
    return httpx.post(f"{url}/echo", json="hi", trust_env=False, timeout=PATIENCE_S).json()


def test_the_url_of_a_free_port_outlasts_the_process_of_the_gateway():
    with Cluster(ECHO, workers=1, http=0) as cluster:
        url = cluster.url
        assert re.fullmatch(LOOPBACK, url)
        assert echoed(url) == "hi"
        children = psutil.Process(cluster.status()["cluster"]["launcher_pid"]).children()
        (gateway,) = [one for one in children if "balancer.web.gateway" in " ".join(one.cmdline())]
        os.kill(gateway.pid, signal.SIGKILL)
        gateway.wait(PATIENCE_S)
        assert echoed(url) == "hi"
        assert cluster.url == cluster.status()["cluster"]["url"] == url
        shown = f"<Cluster {cluster.name!r} of echo at {cluster.address} and {url}"
        assert repr(cluster) == f"{shown}>"
    assert repr(cluster) == f"{shown}, ended>"


def test_status_tells_both_free_ports(tmp_path):
    file = tmp_path / "cluster.toml"
    file.write_text("dashboard = 0\n")
    with LaunchedCluster(ECHO, "-w", "1", "--http", "0", "--config", str(file)) as cluster:
        text = command_here("status", "--name", cluster.name).stdout
        url, dashboard = re.search(f"  ({LOOPBACK})  dashboard ({LOOPBACK}/)\n", text).groups()
        assert echoed(url) == "hi"
        ask = partial(httpx.get, f"{dashboard}status.json", trust_env=False, timeout=PATIENCE_S)
        # A dashboard that has just started may not have heard from the cluster yet.
        seen = wait_until(lambda: ask().json().get("cluster"), what="the dashboard's status")
        assert seen["dashboard"] == dashboard


def test_a_bare_port_is_that_port_on_loopback():
    port = free_port()
    with Cluster(ECHO, workers=1, http=port) as cluster:
        assert cluster.url == f"http://127.0.0.1:{port}"
        assert echoed(cluster.url) == "hi"


@pytest.mark.parametrize("port", [-1, 65536, 80.5, "eighty"])
def test_what_is_no_port_is_refused(port):
    with pytest.raises(ValueError, match=r"write it like 8080 or .* or 0 for a free one"):
        Cluster(ECHO, http=port)


@pytest.mark.parametrize(
    ("workers", "fix", "place"), [(1, "http=0", "at ipc://"), (0, "workers=1", "in this process")]
)
def test_a_cluster_without_a_url_says_how_to_get_one(workers, fix, place):
    with Cluster(ECHO, workers=workers) as cluster:
        with pytest.raises(ValueError, match=fix):
            _ = cluster.url
        assert f"of echo {place}" in repr(cluster)
