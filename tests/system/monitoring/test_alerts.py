"""A real Prometheus evaluates the manual's alert rules: each fires at its first fault, and none
on a healthy cluster or during a reload."""

import json
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from urllib.parse import quote

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.manual.pages import page
from tests.support.ports import free_port
from tests.support.processes import running
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(
    not shutil.which("prometheus"), reason="prometheus is not installed"
)

APP = """import os, time
def app(environ, start_response):
    while environ["PATH_INFO"] == "/hold" and not os.path.exists("release"):
        time.sleep(0.01)
    start_response("599 Unusual" if environ["PATH_INFO"] == "/fail" else "200 OK", [])
    return [b""]
"""


class Prometheus(HttpClient):
    def query(self, expression):
        with suppress(OSError, ValueError):  # it is starting
            return self.get(f"/api/v1/query?query={quote(expression)}").json["data"]["result"]
        return []

    def alerts(self, state):
        """Return the names of all alerts that have ever had this state."""
        found = self.query(f'count_over_time(ALERTS{{alertstate=~"{state}"}}[1h])')
        return {one["metric"]["alertname"] for one in found}

    def wait_for_scrapes(self, more):
        def scrapes():
            found = self.query("sum_over_time(failover_up[1h])")
            return sum(float(one["value"][1]) for one in found)

        before = scrapes()
        wait_until(lambda: scrapes() >= before + more, what="scrapes")


@contextmanager
def watching(folder, target):
    """Run Prometheus with the rules of the manual, whose minutes of waiting become seconds.
    ClusterIsDown waits longest, because a scrape may time out on a busy machine."""
    [block] = [
        one for one in page("balancer/docs/guides/monitoring.md").blocks if "- alert" in one.text
    ]
    rules = block.text.split("EOF")[1].partition("\n")[2]
    (folder / "alerts.yml").write_text(rules.replace(": 2m", ": 1s").replace(": 1m", ": 10s"))
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "250ms"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "jobs", "static_configs": [{"targets": [target]}]}],
    }
    (folder / "prometheus.yml").write_text(json.dumps(config))
    prometheus = Prometheus(free_port())
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    with running([*command, f"--web.listen-address={prometheus.host}"], cwd=folder):
        yield prometheus


def test_each_alert_fires_at_its_first_fault_and_not_before(tmp_path):
    http, dashboard = HttpClient(free_port()), HttpClient(free_port())
    (tmp_path / "site_.py").write_text(APP)
    options = "-w", "1", "--http", http.host, "--dashboard", dashboard.host, *LONG_TIMEOUTS
    with LaunchedCluster("--app", "site_:app", *options, cwd=tmp_path) as cluster:
        wait_until(lambda: b"failover_up 1" in dashboard.get("/metrics").body)
        with watching(tmp_path, dashboard.host) as prometheus, ThreadPoolExecutor() as threads:
            fired = set()

            def expect(name):
                wait_until(lambda: name in prometheus.alerts("firing"), what=name)
                fired.add(name)
                assert prometheus.alerts("firing") == fired

            prometheus.wait_for_scrapes(2)
            assert http.get("/").status == 200
            assert command_here("reload", "--name", cluster.name).returncode == 0
            prometheus.wait_for_scrapes(3)
            assert prometheus.alerts("firing") == set()
            assert prometheus.alerts("pending") <= {"ClusterIsDown"}

            assert http.get("/fail").status == 599
            expect("RequestsFail")
            assert http.get("/" + "long" * 50_000).status == 414
            expect("RequestsAreRefused")
            held = [threads.submit(http.get, "/hold") for _ in range(2)]
            expect("QueueStaysLong")
            (tmp_path / "release").touch()
            assert [one.result().status for one in held] == [200, 200]
            command_here("drain", "app-1", "--name", cluster.name)
            expect("PoolHasNoWorker")
            command_here("ready", "app-1", "--name", cluster.name)
            cluster.wait_for_workers(1)
            cluster.kill("app-1")
            expect("WorkerDied")
            os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
            expect("BalancerDied")
            cluster.launcher.send_signal(signal.SIGTERM)
            expect("ClusterIsDown")
