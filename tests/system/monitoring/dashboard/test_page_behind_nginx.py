"""The page and its buttons behind a proxy with TLS, a password and a path prefix."""

import shutil
import socket
import subprocess

import pytest

from balancer.protocol.control.runtime_directory import path_of
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.ports import free_port
from tests.support.processes import running
from tests.support.waiting import wait_until
from tests.support.web.browser import chromium
from tests.support.web.gateway import gateway

NGINX = """daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off; client_body_temp_path t; proxy_temp_path t;
    fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    server {{
        listen 127.0.0.1:{port} ssl; ssl_certificate cert; ssl_certificate_key key;
        auth_basic cluster; auth_basic_user_file users;
        location /cluster/ {{ proxy_pass {url}; }}
    }}
}}"""
CERTIFICATE = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key -out cert"


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def api_and_url():
    """A real cluster's gateway, and the URL of its dashboard."""
    if not (shutil.which("nginx") and shutil.which("openssl")):
        pytest.skip("nginx or openssl is not installed")
    host = f"127.0.0.1:{free_port()}"
    options = "-w", "1", "--dashboard", host, "--dashboard-admin", "--hide-errors", *LONG_TIMEOUTS
    with gateway(
        "tests.system.monitoring.dashboard.refusing_handlers:refuse", *options, workers=1
    ) as api:
        api.cluster.wait_for_log("its buttons need the token")
        yield api, f"http://{host}/"


@pytest.fixture
def proxy_address(api_and_url, tmp_path):
    port = free_port()
    subprocess.run(CERTIFICATE.split(), cwd=tmp_path, check=True, capture_output=True)
    (tmp_path / "users").write_text("operator:{PLAIN}word\n")
    (tmp_path / "nginx.conf").write_text(NGINX.format(port=port, url=api_and_url[1]))
    with running(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]):
        wait_until(lambda: is_listening(port))
        yield f"127.0.0.1:{port}"


def test_the_page_follows_and_restarts_a_cluster_behind_nginx(api_and_url, proxy_address, tmp_path):
    api, _ = api_and_url
    token = (path_of(api.cluster.name) / "dashboard.token").read_text().strip()
    with chromium(tmp_path / "profile") as page:
        page.driver.execute_cdp_cmd("Security.setIgnoreCertificateErrors", {"ignore": True})
        page.open(f"https://operator:word@{proxy_address}/cluster/healthz")
        page.open(f"https://{proxy_address}/cluster/#token={token}")
        page.wait_for_text(".tile", "idle")
        assert api.post("/refuse", 404).status == 404
        page.wait_for_text("#frontend-answers", "404")

        page.click(".tile")
        page.wait_for_text("#worker-events", "ready after")
        page.click('[data-action="restart"]')
        page.wait_for_text("#failover-rows", "restarts, by hand")
        assert "recycled" not in page.text("#failover-rows")
        page.wait_for_text("#feed", "replaced")
        assert [one for one in page.complaints() if "/favicon.ico" not in one] == []
