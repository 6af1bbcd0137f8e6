"""An application gets its path prefix from ``--root-path`` as in uvicorn, and from no header."""

import json

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.web.servers import cluster, other_server
from tests.system.web_apps.remote_app import with_remote_worker

APPS = "tests.system.web_apps.prefix_apps"
PATHS = "/", "/admin", "/shop", "/shop/admin", "/shopping", "//a", "/caf%C3%A9", "/a%2Fb?c=d"
TRUSTING = "--trusted-proxies", "127.0.0.1"


def seen_by(server, path, prefix_in_header=None):
    headers = {"SCRIPT_NAME": prefix_in_header} if prefix_in_header else {}
    return json.loads(server.request("GET", path, headers).text)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("prefix", ["/shop", "/shop/v:1", ""])
@pytest.mark.parametrize(("app", "interface"), [("asgi", "asgi3"), ("wsgi", "wsgi")])
def test_prefix_and_path_are_those_of_uvicorn_whatever_the_header_says(app, interface, prefix):
    options = "--interface", interface, f"--root-path={prefix}"
    with (
        other_server("uvicorn", f"{APPS}:{app}", options=options) as uvicorn,
        cluster(f"{APPS}:{app}", *TRUSTING, "--root-path", prefix or "/", workers=1) as ours,
    ):
        expected = [seen_by(uvicorn, path) for path in PATHS]
        assert {one[0] for one in expected} == {prefix}
        assert [seen_by(ours, path) for path in PATHS] == expected
        assert [seen_by(ours, path, "/admin") for path in PATHS] == expected


def test_a_remote_worker_gets_a_prefix_that_is_not_ascii(tmp_path):
    options = *LONG_TIMEOUTS, "--root-path", "/café/"
    with with_remote_worker(tmp_path, f"{APPS}:wsgi", options) as server:
        prefix = "/café".encode().decode("latin-1")  # as PEP 3333 demands
        assert seen_by(server, "/menu") == [prefix, "/menu"]


@pytest.mark.parametrize("app", ["wsgi", "asgi"])
def test_no_header_of_a_trusted_proxy_chooses_the_prefix(app):
    with cluster(f"{APPS}:{app}", *TRUSTING, workers=1) as server:
        assert seen_by(server, "/x/admin", "/x")[:2] == ["", "/x/admin"]


DJANGO_SITE = """
from django.conf import settings
from django.core.wsgi import get_wsgi_application

settings.configure(
    DEBUG=True, ROOT_URLCONF="urls", ALLOWED_HOSTS=["*"], STATIC_URL="static/", MEDIA_URL="media/"
)
app = get_wsgi_application()
"""
DJANGO_URLS = """
from django.conf import settings
from django.conf.urls.static import static
from django.http import JsonResponse
from django.urls import path

urlpatterns = [
    path("links", lambda _: JsonResponse([settings.STATIC_URL, settings.MEDIA_URL], safe=False)),
    *static(settings.STATIC_URL, document_root="."),
    *static(settings.MEDIA_URL, document_root="."),
]
"""


def test_djangos_static_links_have_the_prefix_although_urls_py_reads_them(tmp_path):
    (tmp_path / "shop.py").write_text(DJANGO_SITE)
    (tmp_path / "urls.py").write_text(DJANGO_URLS)
    with cluster("shop:app", "--root-path", "/shop", workers=1, cwd=tmp_path) as server:
        assert seen_by(server, "/links") == ["/shop/static/", "/shop/media/"]
        assert server.request("GET", "/static/urls.py").text == DJANGO_URLS
