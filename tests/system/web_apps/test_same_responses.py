"""Real applications give the same statuses, headers and bodies as under gunicorn or uvicorn."""

import gzip
import http.client
import os
import re
import subprocess
import sys
from http.cookies import SimpleCookie
from urllib.parse import urlencode

import pytest

from tests.support.waiting import PATIENCE_S
from tests.support.web.servers import cluster, other_server

OF_THE_SERVER = {"date", "server", "connection"}
JSON, FORM = ({"Content-Type": f"application/{kind}"} for kind in ("json", "x-www-form-urlencoded"))
MULTIPART = {"Content-Type": "multipart/form-data; boundary=cut"}
PICTURE = bytes(range(256)) * 4096
UPLOAD = b"".join(
    b'--cut\r\nContent-Disposition: form-data; name=%b\r\n\r\n%b\r\n' % part
    for part in [
        (b'"title"', "Grüße".encode()),
        (b'"files"; filename="a.jpg"', PICTURE),
        (b'"files"; filename="b.txt"', b""),
    ]
) + b"--cut--\r\n"  # fmt: skip


def ask(server, line, headers=(), body=None):
    """Return the status, the application's headers in their order, and the body."""
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=PATIENCE_S)
    try:
        connection.request(*line.split(), body, {"Host": "localhost", **dict(headers)})
        response = connection.getresponse()
        named = [(name.lower(), value) for name, value in response.getheaders()]
        own = [one for one in named if one[0] not in OF_THE_SERVER]
        content = response.read()
    finally:
        connection.close()
    own.sort(key=lambda one: one[0] == "transfer-encoding")  # each server has its place for it
    is_gzip = ("content-encoding", "gzip") in own  # which has the time in it
    return response.status, own, gzip.decompress(content) if is_gzip else content


def ids(request):
    return request[1]


# --- httpbin ------------------------------------------------------------------------------------

SAME_HASHES = {"PYTHONHASHSEED": "0"}
"""Flask lists the allowed methods in the order of a set."""
HTTPBIN = [
    (200, "GET /get?a=1&a=2&b=%C3%BC+x", {"Accept": "a/b", "X_Spoof": "1", "X-Name": "José"}),
    (200, "HEAD /get"),
    (200, "OPTIONS /get", {"Origin": "https://shop.example"}),
    (200, "POST /post", JSON, b'{"a": [1, null]}'),
    (200, "POST /post", FORM, b"a=1&b=%C3%BC"),
    (200, "POST /post", MULTIPART, UPLOAD),
    (200, "POST /post", {"Content-Encoding": "gzip"}, gzip.compress(b"as it is")),
    (200, "POST /post", {"Idempotency-Key": "1", "X-Timeout": "soon", "X-Priority": "top"}),
    (200, "PUT /put", {}, PICTURE),
    (200, "PATCH /patch", {}, b"x"),
    (200, "DELETE /delete"),
    (200, "TRACE /anything"),
    (405, "PROPFIND /get"),
    (200, "GET /anything/a%2Fb/%C3%BC%20c;d=1"),
    (404, "GET /no/such/path"),
    *[(code, f"GET /status/{code}") for code in (201, 204, 206, 304, 400, 418, 500, 503, 599, 999)],
    (302, "GET /absolute-redirect/2"),
    (307, "GET /redirect-to?url=/get&status_code=307"),
    (302, "GET /cookies/set?a=1&b=2"),
    (200, "GET /cookies", {"Cookie": f"a=1; b={'c' * 4000}"}),
    (200, "GET /response-headers?X-A=1&X-B=2&X-A=3"),
    (401, "GET /basic-auth/ann/secret"),
    (200, "GET /basic-auth/ann/secret", {"Authorization": "Basic YW5uOnNlY3JldA=="}),
    (304, "GET /etag/abc", {"If-None-Match": "abc"}),
    (206, "GET /range/1000", {"Range": "bytes=10-899"}),
    (200, "GET /bytes/50000?seed=1"),
    (200, "GET /stream-bytes/50000?seed=1&chunk_size=1000"),
    (200, "GET /stream/20"),
    (200, "GET /drip?duration=0.05&numbytes=5&delay=0"),
    (200, "GET /deflate"),
    (200, "GET /image/png"),
    (200, "GET /encoding/utf8"),
    (200, "GET /ip"),
]


@pytest.fixture(scope="module")
def httpbin():
    with (
        cluster("httpbin:app", workers=1, env=SAME_HASHES) as ours,
        other_server("gunicorn", "httpbin:app", env=os.environ | SAME_HASHES) as theirs,
    ):
        yield ours, theirs


@pytest.mark.parametrize("case", HTTPBIN, ids=ids)
def test_httpbin_answers_as_under_gunicorn(httpbin, case):
    status, *request = case
    ours, theirs = (ask(server, *request) for server in httpbin)
    assert ours == theirs
    assert ours[0] == status


# --- FastAPI ------------------------------------------------------------------------------------

ORIGIN, PREFLIGHT = {"Origin": "https://shop.example"}, {"Access-Control-Request-Method": "PUT"}
FASTAPI = [
    (201, "POST /items", JSON | ORIGIN, b'{"name": "cup", "price": 2}'),
    (422, "POST /items", JSON, b'{"price": -1}'),
    (422, "POST /items", JSON, b"{"),
    (200, "GET /items/gr%C3%BCn%20x?limit=3"),
    (422, "GET /items/cup?limit=many"),
    (404, "GET /items/none"),
    (307, "GET /items/cup/"),
    (204, "DELETE /items/cup"),
    (405, "PUT /items"),
    (200, "OPTIONS /items", ORIGIN | PREFLIGHT),
    (400, "OPTIONS /items", {"Origin": "https://other.example"} | PREFLIGHT),
    (200, "POST /upload", MULTIPART, UPLOAD),
    (200, "GET /events"),
    (200, f"GET /file?path={http.client.__file__}", {"Accept-Encoding": "gzip"}),
    (200, f"GET /file?path={re._parser.__file__}"),
    (206, f"GET /file?path={__file__}", {"Range": "bytes=5-99"}),
    (200, f"HEAD /file?path={__file__}"),
    (500, "GET /raises"),
    (200, "GET /docs"),
    (200, "GET /openapi.json"),
]


@pytest.fixture(scope="module")
def fastapi():
    app = "tests.system.web_apps.fastapi_app:app"
    with cluster(app, workers=1) as ours, other_server("uvicorn", app) as theirs:
        yield ours, theirs


@pytest.mark.parametrize("case", FASTAPI, ids=ids)
def test_fastapi_answers_as_under_uvicorn(fastapi, case):
    status, *request = case
    ours, theirs = (ask(server, *request) for server in fastapi)
    assert ours == theirs
    assert ours[0] == status


# --- Django -------------------------------------------------------------------------------------

RANDOM_OR_DATE = re.compile(r"\b(\w{32}){1,2}\b|\w{3}, \d\d \w{3} [\d :]+ GMT")
QUICK_HASHER = 'PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]\n'
"""The default is slow on purpose, at each login."""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("django")

    def run(command):
        env = os.environ | {"DJANGO_SUPERUSER_PASSWORD": "secret"}
        arguments = [sys.executable, *command.split()]
        subprocess.run(arguments, cwd=folder, env=env, check=True, capture_output=True)

    run("-m django startproject shop .")
    with (folder / "shop" / "settings.py").open("a") as settings:
        settings.write(QUICK_HASHER)
    run("manage.py migrate")
    run("manage.py createsuperuser --noinput --username admin --email admin@shop.example")
    return folder


def visit_admin(server):
    """Log in as a browser does. Return the responses without their tokens and dates."""
    cookies, seen = SimpleCookie(), []

    def go(line, **form):
        jar = "; ".join(f"{name}={one.value}" for name, one in cookies.items())
        headers = {"Cookie": jar, "Origin": "http://localhost", **FORM}
        status, own, body = ask(server, line, headers, urlencode(form))
        for name, value in own:
            if name == "set-cookie":
                cookies.load(value)
        seen.append((status, RANDOM_OR_DATE.sub("…", f"{own} {body.decode()}")))

    go("GET /")
    go("GET /admin/")
    go("GET /admin/login/?next=/admin/")
    user = {"username": "admin", "next": "/admin/"}
    go("POST /admin/login/", **user, password="secret")
    user["csrfmiddlewaretoken"] = cookies["csrftoken"].value
    go("POST /admin/login/", **user, password="wrong")
    go("POST /admin/login/", **user, password="secret")
    go("GET /admin/")
    go("POST /admin/logout/", csrfmiddlewaretoken=cookies["csrftoken"].value)
    go("GET /admin/")
    return seen


@pytest.mark.parametrize(
    ("peer", "app"), [("gunicorn", "shop.wsgi"), ("uvicorn", "shop.asgi:application")]
)
def test_the_admin_login_of_a_new_django_project_is_the_same(project, peer, app):
    with cluster(app, cwd=project) as ours, other_server(peer, app, cwd=project) as theirs:
        seen = visit_admin(ours)
        assert seen == visit_admin(theirs)
    assert [status for status, _ in seen] == [200, 302, 200, 403, 200, 302, 200, 200, 302]
    assert "Site administration" in seen[6][1]
