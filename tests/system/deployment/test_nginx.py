"""The unit and the site of the page on deployment, behind a real nginx."""

import os
import re
import shlex
import shutil
import socket
import subprocess
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.support.clusters.systemd_units import settings_of, started, unit_in
from tests.support.manual.pages import page
from tests.support.ports import free_address, free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.skipif(not shutil.which("nginx"), reason="nginx is not installed")

PAGE = page("balancer/docs/guides/deployment.md")
REFERENCE = page("balancer/docs/reference/gateway.md")
[SITE] = re.findall(r"^server \{.*?^\}", PAGE.text, re.M | re.S)
[APP] = re.findall(r"^failover-cluster systemd (--app .*) >", PAGE.text, re.M)
[FUNCTIONS] = re.findall(r"`(jobs:resize --http .*?)`", PAGE.text)
[SOCKET] = re.findall(r"`(--http unix:.*?)`", REFERENCE.text)
[SOCKET_PASS] = re.findall(r"`(proxy_pass http://unix:.*?)`", REFERENCE.text)
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; client_body_temp_path t; proxy_temp_path t;
    fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    include shop.conf;
}"""
CLIENT = "127.0.0.7"


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize(
    ("arguments", "site", "answer"),
    [
        (APP, SITE, f"Hello, {CLIENT}"),
        (f"{APP} {SOCKET}", re.sub("proxy_pass [^;]+", SOCKET_PASS, SITE), f"Hello, {CLIENT}"),
        (FUNCTIONS, SITE, "2000000"),
    ],
    ids=["application", "socket", "functions"],
)
def test_a_large_request_is_answered_through_nginx(tmp_path, arguments, site, answer):
    port = free_port()
    http = f"127.0.0.1:{free_port()}"

    def here(text):
        text = text.replace("127.0.0.1:8000", http).replace("/run/shop", str(tmp_path))
        return text.replace("listen 80;", f"listen 127.0.0.1:{port};")

    (tmp_path / "main.py").write_text(PAGE.blocks[0].text)
    (tmp_path / "jobs.py").write_text("def resize(request): return len(request)")
    (tmp_path / "shop.conf").write_text(here(site))
    (tmp_path / "nginx.conf").write_text(NGINX)
    own = ("--http", http, "--bind", free_address(), "--name", f"nginx-{os.getpid()}")
    unit = settings_of(unit_in(tmp_path, *own, *shlex.split(here(arguments))))
    client = HTTPConnection("127.0.0.1", port, PATIENCE_S, source_address=(CLIENT, 0))
    nginx = ["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]
    with started(unit), running(nginx, stdin=subprocess.DEVNULL), closing(client):
        wait_until(lambda: is_listening(port))
        headers = {"Host": "shop.example.org", "X-Forwarded-For": "127.0.0.9"}
        client.request("POST", "/", f'"{"a" * 2_000_000}"', headers)
        response = client.getresponse()
        assert (response.status, response.read().decode().strip()) == (200, answer)
