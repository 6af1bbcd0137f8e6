"""Applications that are named with a call, like ``main:create_app("production")``."""

import json
import signal

import psutil
import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import to_toml
from balancer.config.loading import from_options, load
from balancer.launcher.reload.config_reload import refuse_what_cannot_change
from balancer.system.text.app_names import split_app
from tests.support.cluster import command_here
from tests.support.processes import process_tree
from tests.support.web.servers import cluster

FACTORY = "tests.system.web_apps.factory:create_app"
SECRET = "db://me:hidden@a.b/c (d), 5% $e é"
SPEC = f"{FACTORY}({SECRET!r}, debug=True)"


@pytest.mark.parametrize(
    ("spec", "call"),
    [
        ("a.b:c", None),
        ("a.b:c()", ((), {})),
        ("a.b:c (-1, ')', d={'e': [None]},)", ((-1, ")"), {"d": {"e": [None]}})),
    ],
)
def test_a_name_is_split_from_its_call(spec, call):
    assert split_app(spec) == ("a.b:c", call)


@pytest.mark.parametrize(
    "call",
    [
        *("(hidden)", "('hidden'", "('hidden')()", "('hidden').app", "(), 'hidden'", "(f'hidden')"),
        *("(*['hidden'])", "(**{'hidden': 1})", "(hidden=1, hidden=2)", "({[]: 'hidden'})"),
        *("('hidden\0')", "('hidden\udc80')", "(" * 500),
    ],
    ids=range(13),
)
def test_other_arguments_are_refused_without_showing_them(call):
    done = command_here("--app", f"main:make{call}", "--print-config")
    [line] = done.stderr.splitlines()
    assert (done.returncode, "hidden" in line) == (2, False)
    assert "must be Python literals" in line


def test_the_pool_has_no_arguments_and_the_file_keeps_them(tmp_path):
    config = load({"app": SPEC}, (), {})
    assert [(pool.name, pool.handler) for pool in config.pools] == [("create_app", FACTORY)]
    (tmp_path / "cluster.toml").write_text(to_toml(config), "utf-8")
    assert load({"config": str(tmp_path / "cluster.toml")}, (), {}) == config
    assert from_options([{"handler": FACTORY}], {"app": SPEC}).app == SPEC


def test_errors_about_the_call_do_not_show_it():
    with pytest.raises(ConfigError, match="'app' cannot change") as changed:
        refuse_what_cannot_change(*(load({"app": app}, (), {}) for app in (SPEC, FACTORY)))
    with pytest.raises(ConfigError, match="factory with arguments, use --app") as misplaced:
        load({}, [SPEC], {})
    assert "hidden" not in f"{changed.value} {misplaced.value}"


def test_a_unit_keeps_the_call_as_one_word():
    unit = command_here("systemd", "--app", """main:make("a b", '5% $c')""").stdout
    assert r'''--app "main:make(\"a b\", '5%% $$c')"''' in unit


def test_check_calls_the_factory():
    done = command_here("check", "--app", f"{FACTORY}()")
    assert done.stdout.startswith(f"{FACTORY}  ok")


@pytest.mark.parametrize("options", [(), ("--preload",)])
def test_only_the_factory_sees_its_arguments(options):
    with cluster(SPEC, *options, workers=1) as api:
        api.cluster.launcher.send_signal(signal.SIGHUP)
        api.cluster.wait_for_log("reloaded")
        assert api.get("/").json["call"] == [[SECRET], {"debug": True}]
        assert "hidden" not in api.cluster.log() + json.dumps(api.cluster.look())
        ours = set(process_tree(api.cluster.launcher.pid)) - {api.cluster.launcher.pid}
        found = psutil.process_iter(["cmdline"])
        lines = [" ".join(one.info["cmdline"] or []) for one in found if one.pid in ours]
        assert any(FACTORY in line for line in lines)
        assert not any("hidden" in line for line in lines)
