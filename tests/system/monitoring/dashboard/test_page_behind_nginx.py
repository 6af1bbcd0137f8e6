"""The page and its buttons behind a proxy with TLS, a password and a path prefix."""

import shutil
import socket
import subprocess

import pytest

from tests.support.fixtures.dashboard import TOKEN
from tests.support.ports import free_port
from tests.support.processes import running
from tests.support.waiting import wait_until
from tests.support.web.browser import chromium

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
def proxy_address(dashboard, tmp_path):
    if not (shutil.which("nginx") and shutil.which("openssl")):
        pytest.skip("nginx or openssl is not installed")
    port = free_port()
    subprocess.run(CERTIFICATE.split(), cwd=tmp_path, check=True, capture_output=True)
    (tmp_path / "users").write_text("operator:{PLAIN}word\n")
    (tmp_path / "nginx.conf").write_text(NGINX.format(port=port, url=dashboard.url))
    with running(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]):
        wait_until(lambda: is_listening(port))
        yield f"127.0.0.1:{port}"


def test_a_button_works_behind_nginx(proxy_address, tmp_path):
    with chromium(tmp_path / "profile") as page:
        page.driver.execute_cdp_cmd("Security.setIgnoreCertificateErrors", {"ignore": True})
        page.open(f"https://operator:word@{proxy_address}/cluster/healthz")
        page.open(f"https://{proxy_address}/cluster/#token={TOKEN.replace(' ', '%20')}")
        wait_until(lambda: page.count(".tile") == 4, what="four tiles")
        page.click(".tile")
        page.click('[data-action="drain"]')
        page.wait_for_text("#worker-result", "takes nothing new")
