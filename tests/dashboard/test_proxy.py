"""The page and its buttons behind a proxy with TLS, a password and a path prefix."""

import shutil
import socket
import subprocess

import pytest

from tests.dashboard.browser import chromium
from tests.dashboard.conftest import TOKEN
from tests.support.ports import free_port
from tests.support.waiting import wait_until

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


@pytest.mark.parametrize(
    ("origin", "site", "status"),
    [
        ("https://proxy.example", "same-origin", 200),
        ("https://proxy.example", "same-site", 403),
        ("https://proxy.example", "", 403),
        ("http://proxy.example", "same-origin", 403),
    ],
)
def test_a_proxy_may_replace_the_host_name(dashboard, origin, site, status):
    answer = dashboard.act("ready", {"worker": "slow-1"}, TOKEN, origin=origin, sec_fetch_site=site)
    assert answer.status == status


def test_a_read_from_another_origin_needs_the_confirmation_of_the_browser(dashboard):
    origin = "https://proxy.example"
    assert dashboard.get("/", origin=origin, sec_fetch_site="same-origin").status == 200
    assert dashboard.get("/", origin=origin).status == 403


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
    with subprocess.Popen(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            wait_until(lambda: is_listening(port))
            yield f"127.0.0.1:{port}"
        finally:
            nginx.terminate()


def test_a_button_works_behind_nginx(proxy_address, tmp_path):
    with chromium(tmp_path / "profile") as page:
        page.driver.execute_cdp_cmd("Security.setIgnoreCertificateErrors", {"ignore": True})
        page.open(f"https://operator:word@{proxy_address}/cluster/healthz")
        page.open(f"https://{proxy_address}/cluster/#token={TOKEN.replace(' ', '%20')}")
        wait_until(lambda: page.count(".tile") == 4, 20, "four tiles")
        page.find(".tile").click()
        page.find('[data-action="drain"]').click()
        page.wait_for_text("#worker-result", "takes nothing new", 20)
