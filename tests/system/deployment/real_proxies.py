"""Django behind a real nginx, Caddy and HAProxy, with the recipes of the page on deployment."""

import os
import re
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import product
from pathlib import Path

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.system.deployment.proxy_recipes import HOST, PAGE, PROXIES, VISITOR, proxy, replaced

pytestmark = pytest.mark.real_proxies

[OPTIONS] = re.findall(r"^failover-cluster systemd (--app .*) >", PAGE.text, re.M)
SCHEMES = "http", "https"
PREFIX_HEADERS = (
    *("SCRIPT_NAME", "script_name", "Script_Name", "Script-Name", "X-Script-Name"),
    *("X-Forwarded-Prefix", "X_Forwarded_Prefix"),
)
OTHER_HEADERS = [
    *product(("X-Forwarded-For", "X_Forwarded_For"), ("127.0.0.9", "127.0.0.9, 127.0.0.1", "")),
    *product(("X-Forwarded-Proto", "X_Forwarded_Proto"), SCHEMES),
    ("X-Forwarded-Host", "other.example"),
    ("X-Forwarded-Port", "81"),
    ("X-Forwarded-Ssl", "on"),
    ("Forwarded", "for=127.0.0.9;proto=https;host=other.example"),
    ("Connection", "X-Forwarded-For, X-Forwarded-Proto"),  # asks a proxy to remove these headers
]
FORGED = [*product(PREFIX_HEADERS, ("/x", "/shop", "//other.example")), *OTHER_HEADERS]


@contextmanager
def shop(name, folder, interface="wsgi", prefix=""):
    """Yield a cluster that has served no request yet, and the site of its proxy."""
    if not shutil.which(name):
        pytest.skip(f"{name} is not installed")
    shutil.copy(Path(__file__).with_name("django_shop.py"), folder)
    options = replaced(OPTIONS, "main:app -w 4", f"django_shop:{interface} -w 1")
    if prefix:
        options += f" --root-path {prefix}"
    address = f"127.0.0.1:{free_port()}"
    with (
        LaunchedCluster(*options.split(), "--http", address, *LONG_TIMEOUTS, cwd=folder) as cluster,
        proxy(name, folder, address, prefix) as site,
    ):
        yield cluster, site


def true_home(scheme, prefix=""):
    links = [f"{scheme}://{HOST}{prefix}/", f"{prefix}/static/shop.js"]
    return {"client": VISITOR, "links": links}


@pytest.mark.parametrize("prefix", ["", "/shop"], ids=["root", "prefix"])
@pytest.mark.parametrize("interface", ["wsgi", "asgi"])
@pytest.mark.parametrize("name", PROXIES)
def test_a_visitor_forges_nothing_and_reaches_no_forbidden_path(tmp_path, name, interface, prefix):
    with shop(name, tmp_path, interface, prefix) as (_, site):
        for header, times, scheme in product(FORGED, (1, 2), SCHEMES):
            home = site.get(f"{prefix}/", [header] * times, scheme)
            assert home.json == true_home(scheme, prefix), (header, times)
        for scheme in SCHEMES:
            assert site.get(f"{prefix}/", scheme=scheme).json == true_home(scheme, prefix)

        assert site.get(f"{prefix}/admin").status == 403
        paths = "/admin", "/x/admin", "/shop/admin", "/%73hop/admin", "//admin", "/%61dmin"
        for start, path, header in product({"", prefix}, paths, [None, *FORGED]):
            answer = site.get(start + path, [header] if header else [])
            assert answer.text != "secret", (start + path, header)
            assert answer.status < 500


@pytest.mark.parametrize("interface", ["wsgi", "asgi"])
@pytest.mark.parametrize("name", PROXIES)
def test_with_only_trusted_proxies_a_visitor_cannot_choose_the_prefix(tmp_path, name, interface):
    assert re.findall(r"--[\w-]+", OPTIONS) == ["--app", "--trusted-proxies"]
    forged = [(header, "/x") for header in PREFIX_HEADERS]
    with shop(name, tmp_path, interface) as (_, site):
        assert site.get("/", forged).json == true_home("http")
        assert site.get("/").json == true_home("http")  # Django keeps the first request's prefix
        assert site.get("/admin").status == 403
        assert site.get("/x/admin", forged).status == 404


@pytest.mark.parametrize("victim", ["worker", "balancer"])
@pytest.mark.parametrize("name", PROXIES)
def test_a_kill_loses_no_get(tmp_path, name, victim):
    holders = tmp_path / "holders"
    holders.touch()
    with ThreadPoolExecutor() as threads, shop(name, tmp_path) as (cluster, site):
        held = [threads.submit(site.get, "/hold", scheme=scheme) for scheme in SCHEMES]
        holder = int(wait_until(lambda: holders.read_text().split(), what="a running request")[0])
        balancer = cluster.look()["cluster"]["balancer_pid"]
        os.kill(holder if victim == "worker" else balancer, signal.SIGKILL)
        (tmp_path / "release").touch()
        assert [one.result().status for one in held] == [200, 200]
        assert site.get("/").json == true_home("http")
