"""The defaults that the page on security names are those of the code."""

import os
import re
import stat

import pytest

from balancer import Cluster
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import load
from tests.support.manual.pages import page

PAGE = page("balancer/docs/reference/security.md")
INTRODUCTION = PAGE.text.partition("\n## ")[0]
ROWS = re.findall(r"^\| (.*?) \| (.*?) \|", INTRODUCTION, re.M)
DEFAULTS = {what: re.findall(r"`([^`-][^` ]*)`", default) for what, default in ROWS[1:]}


def config_of(**flags):
    return load(flags, [] if "app" in flags else ["math:sqrt"], {})


def mode_of(path):
    return f"{stat.S_IMODE(os.stat(path).st_mode):04o}"


def test_the_table_has_the_addresses_and_modes_of_a_cluster():
    plain, app = config_of(), config_of(app="main:app")
    assert app.bind.startswith("ipc://")
    with Cluster("math:sqrt", workers=1) as cluster:
        socket = cluster.address.removeprefix("ipc://")
        folder = os.path.dirname(socket)
        assert cluster.status()["workers"][0]["endpoint"].startswith(f"ipc://{folder}/")
        assert DEFAULTS == {  # noqa: SIM300
            "`bind`, for ZeroMQ clients": [plain.bind],
            "`bind` with `--app`, or of a `Cluster`": [mode_of(socket)],
            "`http`": [plain.http or "off", app.http],
            "`dashboard`": [plain.dashboard or app.dashboard or "off"],
            "local workers, and commands such as `stop`": [mode_of(folder)],
        }
    assert not any([plain.dashboard_admin, plain.allow_plain_http])
    assert plain.hide_errors


@pytest.mark.parametrize(
    ("option", "address", "need"),
    [
        ("bind", "tcp://0.0.0.0:5555", "key"),
        ("http", "0.0.0.0:8000", "TLS and a token"),
        ("dashboard", "0.0.0.0:8080", "TLS and a token"),
    ],
)
def test_an_unguarded_address_beyond_loopback_is_refused(option, address, need):
    with pytest.raises(ConfigError, match=need):
        config_of(**{option: address})


def test_the_repository_links_to_the_page():
    assert f"(../{PAGE.name})" in page(".github/SECURITY.md").text
