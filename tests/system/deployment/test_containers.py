"""The image and ``--allow-plain-http``, on hosts that are network namespaces."""

import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import load
from tests.support.cluster import run_cluster_command
from tests.support.machines.network import Network, why_unavailable
from tests.support.processes import PROJECT
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

IMAGE = (PROJECT / "balancer/docs/kubernetes/Containerfile").read_text()
ARGUMENTS = json.loads(IMAGE.partition("\nCMD ")[2])[1:]
TOKEN = "a-token-of-sufficient-length"
CLOSED = ("/", "/page/main.js", "/status.json", "/stream", "/worker/resize-1.json")


class Container:
    """The image's command on one host, and another host that asks it."""

    def __init__(self, network, folder):
        self.host = network.add_host()
        self.outside = network.add_host()
        self._folder = folder
        (folder / "jobs.py").write_text("def resize(request): return 'resized'")

    def start(self, *options):
        own = ("-w1", "--name", f"image-{os.getpid()}")
        command = run_cluster_command(*ARGUMENTS, *own, *options)
        self.process = self.host.start(command, cwd=self._folder)
        wait_until(lambda: self.ask("/readyz", host="localhost:8080")[0] == 200, what="readiness")

    def ask(self, path, port=8080, body=None, asker=None, **headers):
        """Return the status and the text. An ``asker`` uses its own loopback address."""
        address = "127.0.0.1" if asker else self.host.address
        connection = HTTPConnection(address, port, timeout=PATIENCE_S)
        with (asker or self.outside).entered(), closing(connection), suppress(ConnectionError):
            connection.request("POST" if body else "GET", path, body, headers)
            with connection.getresponse() as response:
                return response.status, response.read().decode()
        return None, ""


@pytest.fixture
def container(tmp_path):
    if reason := why_unavailable():
        pytest.skip(reason)
    with Network() as network:
        yield (container := Container(network, tmp_path))
        container.process.terminate()
        assert container.process.wait(PATIENCE_S) == 0


def test_another_host_gets_the_function_metrics_and_probes_but_no_page(container):
    container.start()
    assert container.ask("/", 8000, "1", host="jobs")[1].strip() == '"resized"'
    assert "failover_queue_length" in container.ask("/metrics", host="jobs")[1]
    assert container.ask("/healthz") == (200, "ok\n")
    for asker in (None, container.host):
        assert {container.ask(path, asker=asker)[0] for path in CLOSED} == {403}
        status, text = container.ask("/admin/kill", body="{}", asker=asker)
        assert status == 403
        assert "--tls-cert, --tls-key and --token" in text


def test_a_token_and_host_names_still_guard_the_metrics(container, tmp_path):
    (tmp_path / "token").write_text(TOKEN)
    (tmp_path / "token").chmod(0o600)
    container.start("--token", "token", "--allowed-hosts", "jobs")
    token = {"authorization": f"Bearer {TOKEN}"}
    assert container.ask("/metrics", host="jobs")[0] == 401
    assert container.ask("/metrics", host="other", **token)[0] == 421
    assert container.ask("/metrics", host="jobs", **token)[0] == 200
    assert container.ask("/status.json", host="jobs", **token)[0] == 403


def test_buttons_beyond_loopback_are_refused_without_tls_and_a_token():
    flags = {"dashboard": "0.0.0.0:8080", "allow_plain_http": "true", "dashboard_admin": "true"}
    with pytest.raises(ConfigError, match="--allow-plain-http without --dashboard-admin"):
        load(flags, (), {})


@pytest.mark.skipif(not shutil.which("prometheus"), reason="prometheus is not installed")
def test_prometheus_scrapes_from_another_host(container, tmp_path):
    container.start()
    container.ask("/", 8000, "1")
    targets = [{"targets": [f"{container.host.address}:8080"]}]
    job = {"job_name": "jobs", "scrape_interval": "1s", "static_configs": targets}
    (tmp_path / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    options = "--config.file=prometheus.yml --storage.tsdb.path=data"
    command = ["prometheus", *options.split(), "--web.listen-address=127.0.0.1:9090"]
    container.outside.start(command, cwd=tmp_path)

    def values(query):
        status, text = container.ask(f"/api/v1/query?query={query}", 9090, asker=container.outside)
        series = json.loads(text)["data"]["result"] if status == 200 else []
        return [one["value"][1] for one in series]

    wait_until(lambda: values("sum(failover_requests_total)") == ["1"], what="the request's count")
    wait_until(lambda: values("up") == ["1"], what="a scrape without errors")


@pytest.mark.gate_takes_every(2, first=1)
@pytest.mark.parametrize("requirement", ["", "tqdm"])
def test_the_steps_of_the_image_install_the_requirements_and_the_manual(tmp_path, requirement):
    """No container is built: its COPY and RUN lines run in a virtual environment."""
    checkout = tmp_path / "checkout"
    source = tmp_path / "source"
    checkout.mkdir()
    source.mkdir()
    for name in ("pyproject.toml", "README.md", "balancer", "workers"):
        (checkout / name).symlink_to(PROJECT / name)
    if requirement:
        (checkout / "requirements.txt").write_text(requirement)
    for patterns, target in re.findall(r"^COPY (.+) /source/(.*)", IMAGE, re.M):
        for path in (path for pattern in patterns.split() for path in checkout.glob(pattern)):
            (shutil.copytree if path.is_dir() else shutil.copy)(path, source / target)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "venv"], check=True)
    # Installing pip takes seconds, so the pip of the tests fills the new environment.
    (tmp_path / "venv/bin/pip").symlink_to(f"{sys.prefix}/bin/pip")
    env = {**os.environ, "PATH": f"{tmp_path}/venv/bin:{os.defpath}"}
    env |= {"PIP_PYTHON": f"{tmp_path}/venv", "PIP_COMPILE": "0"}

    def run(command):
        options = {"cwd": tmp_path, "env": env, "timeout": NEVER_S}
        return subprocess.run(command, shell=True, capture_output=True, text=True, **options)

    [install] = re.findall(r"^RUN (.*pip install.+)", IMAGE, re.M)
    installed = run(install.replace("/source", str(source)))
    assert installed.returncode == 0, installed.stderr
    shutil.rmtree(source)
    assert run(f"python -c 'import {requirement or 'starlette'}'").stderr == ""
    [page] = re.findall(r"; ([^;]+\.md) ", run("failover-cluster --timeout 5").stderr)
    assert page.startswith(f"{tmp_path}/venv/")
    assert os.path.isfile(page)
