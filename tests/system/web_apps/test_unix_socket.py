"""``--http unix:PATH``: its file, its errors, and what the application sees."""

import http.client
import json
import signal
import socket
import ssl
import stat
from contextlib import closing

import pytest

import balancer
from balancer.config.json_and_toml import to_toml
from balancer.config.loading import load
from balancer.web.address import CannotBind, WebListener
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.fixtures.secured_cluster import TOKEN, write_files
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S

APP = "tests.system.web_apps.factory:create_app()"


@pytest.fixture
def path(tmp_path_factory):
    return tmp_path_factory.mktemp("unix") / "http.sock"


def ask(path, headers=None, body=None, certificate=None):
    with closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(PATIENCE_S)
        connection.sock.connect(str(path))
        if certificate:
            context = ssl.create_default_context(cafile=certificate)
            connection.sock = context.wrap_socket(connection.sock, server_hostname="127.0.0.1")
        connection.request("POST" if body else "GET", "/", body, headers or {})
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def listening(path):
    return closing(WebListener(f"unix:{path}", "--http", is_protected=False, unix_mode=0o600))


@pytest.mark.parametrize(
    ("text", "address"), [("unix:///run/a:1", "unix:/run/a:1"), ("unix:a.sock", "unix:a.sock")]
)
def test_a_unix_address_is_read_from_the_environment_and_from_toml(text, address, tmp_path):
    config = load({}, (), {"CLUSTER_HTTP": text})
    (tmp_path / "cluster.toml").write_text(to_toml(config))
    assert load({"config": str(tmp_path / "cluster.toml")}, (), {}).http == address


@pytest.mark.parametrize(
    ("flag", "text", "fix"),
    [
        *[("--http", f"unix:{path}", "names no file") for path in ("", "/run/", "@shop", "a\nb")],
        ("--http", "unix:/" + "a" * 107, "choose a shorter path"),
        ("--http", "/run/shop.sock", "write unix:PATH"),
        ("--dashboard", "unix:/run/shop.sock", "only the option 'http' accepts a Unix socket"),
    ],
)
def test_a_wrong_address_is_refused_in_one_line(flag, text, fix):
    done = command_here(flag, text, "--print-config")
    [line] = done.stderr.splitlines()
    assert (done.returncode, fix in line) == (2, True)


def test_a_stale_socket_is_replaced_but_a_live_one_is_not(path):
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(path))
    with listening(path):
        with pytest.raises(CannotBind, match="socket belongs to another process or user"):
            listening(path)
        assert path.is_socket()
    assert not path.exists()


def test_no_other_file_is_removed(path):
    with listening(path):
        path.unlink()
        path.write_text("data")
    with pytest.raises(CannotBind, match="a file that is not a socket"):
        listening(path)
    assert path.read_text() == "data"


def test_a_missing_directory_is_named(path):
    with pytest.raises(CannotBind, match=f"the directory {path} does not exist"):
        listening(path / "http.sock")


def test_a_unit_creates_the_directory():
    done = command_here("systemd", "--app", APP, "--http", "unix:/run/no-such-shop/http.sock")
    assert "RuntimeDirectory=no-such-shop\n" in done.stdout


def test_a_relative_socket_path_serves_after_a_reload_and_is_removed_at_the_stop(path):
    options = ["--app", APP, "-w", "1", "--http", f"unix:{path.name}", "--ipc-access", "group"]
    options += ["--trusted-proxies", "127.0.0.1"]
    with LaunchedCluster(
        *options, cwd=path.parent, env={"PYTHONPATH": python_path(PROJECT)}
    ) as cluster:
        cluster.wait_for_log("ready on unix:http.sock")
        cluster.wait_for_log(f"on unix:{path}")
        assert stat.S_IMODE(path.stat().st_mode) == 0o660
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reloaded")
        names = ("REMOTE_ADDR", "SERVER_NAME", "SERVER_PORT")
        _, seen = ask(path, {"Host": "shop:81"})
        assert [seen[name] for name in names] == ["", "shop", "81"]
        _, seen = ask(path, {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "https"})
        assert [seen[name] for name in names] == ["192.0.2.1", "localhost", "443"]
    assert not path.exists()


def test_functions_are_private_and_check_the_host_name(path):
    options = {"workers": 1, "http": f"unix:{path}", "allowed_hosts": "jobs"}
    with balancer.Cluster("workers.demo:echo", **options):
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert ask(path, body="[1]")[0] == 200
        assert [ask(path, {"Host": host}, "[1]")[0] for host in ("jobs", "other")] == [200, 421]
    assert not path.exists()


def test_tls_and_a_token_work_on_a_unix_socket(path):
    files = write_files(path.parent)
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in files.items()]
    with LaunchedCluster("--app", APP, "-w", "1", "--http", f"unix:{path}", *flags) as cluster:
        cluster.wait_for_log(f"ready on unix:{path} with TLS")
        _, seen = ask(path, {"Authorization": f"Bearer {TOKEN}"}, certificate=files["tls_cert"])
        assert seen["wsgi.url_scheme"] == "https"
        assert ask(path, certificate=files["tls_cert"])[0] == 401
        cluster.wait_for_log("a client at the Unix socket was refused")
