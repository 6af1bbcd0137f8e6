"""A response that leaves its body to the proxy goes out as under gunicorn and uvicorn."""

import shutil
import socket
import subprocess
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.servers import cluster, other_server
from tests.system.web_apps.invoice_apps import CONTENT

APPS = "tests.system.web_apps.invoice_apps"
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; client_body_temp_path t; proxy_temp_path t;
    fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    server {
        listen 127.0.0.1:%d;
        location / { proxy_pass http://127.0.0.1:%d; }
        location /invoice { internal; root .; }
    }
}"""


SERVERS = {
    "gunicorn": lambda: other_server("gunicorn", f"{APPS}:wsgi"),
    "uvicorn": lambda: other_server("uvicorn", f"{APPS}:asgi"),
    "wsgi": lambda: cluster(f"{APPS}:wsgi", workers=1),
    "asgi": lambda: cluster(f"{APPS}:asgi", workers=1),
    "wsgi-lanes": lambda: cluster(f"{APPS}:wsgi", "--concurrency", "2", workers=1),
    "asgi-lanes": lambda: cluster(f"{APPS}:asgi", "--concurrency", "2", workers=1),
}


@pytest.fixture(scope="module", params=SERVERS)
def server(request):
    with SERVERS[request.param]() as server:
        yield server


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("query", ["", "?in-parts"])
@pytest.mark.parametrize("header", ["X-Accel-Redirect", "x-sendfile"])
def test_the_proxy_gets_the_head_and_no_body(server, header, query):
    with closing(HTTPConnection("127.0.0.1", server.port, timeout=PATIENCE_S)) as connection:
        connection.request("GET", f"/{header}{query}")
        with connection.getresponse() as response:
            assert (response.status, response.getheader(header)) == (200, "/invoice")
            assert (response.length, response.read(1)) == (len(CONTENT), b"")


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.skipif(not shutil.which("nginx"), reason="nginx is not installed")
def test_nginx_sends_the_file(server, tmp_path):
    port = free_port()
    (tmp_path / "invoice").write_text(CONTENT)
    (tmp_path / "nginx.conf").write_text(NGINX % (port, server.port))
    nginx = ["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]
    with running(nginx, stdin=subprocess.DEVNULL):
        wait_until(lambda: is_listening(port))
        for query in ("", "?in-parts"):
            response = HttpClient(port).get(f"/X-Accel-Redirect{query}")
            assert response.status == 200
            assert response.text == CONTENT
