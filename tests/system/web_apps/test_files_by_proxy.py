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

CONTENT = "an invoice\n" * 9000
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


def headers_for(path):
    return [(path[1:], "/invoice"), ("Content-Length", str(len(CONTENT)))]


def wsgi(environ, start_response):
    start_response("200 OK", headers_for(environ["PATH_INFO"]))
    return (part for part in [b""]) if environ["QUERY_STRING"] else []


async def asgi(scope, receive, send):
    assert scope["type"] == "http"
    headers = [(name.encode(), value.encode()) for name, value in headers_for(scope["path"])]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    if scope["query_string"]:
        await send({"type": "http.response.body", "more_body": True})
    await send({"type": "http.response.body"})


SERVERS = {
    "gunicorn": lambda: other_server("gunicorn", f"{__name__}:wsgi"),
    "uvicorn": lambda: other_server("uvicorn", f"{__name__}:asgi"),
    "wsgi": lambda: cluster(f"{__name__}:wsgi", workers=1),
    "asgi": lambda: cluster(f"{__name__}:asgi", workers=1),
    "wsgi-lanes": lambda: cluster(f"{__name__}:wsgi", "--concurrency", "2", workers=1),
    "asgi-lanes": lambda: cluster(f"{__name__}:asgi", "--concurrency", "2", workers=1),
}


@pytest.fixture(scope="module", params=SERVERS)
def server(request):
    with SERVERS[request.param]() as server:
        yield server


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
