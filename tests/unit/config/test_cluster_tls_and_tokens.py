"""Which files an address needs, and the errors for files that cannot be used. Nothing is bound."""

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import load
from balancer.protocol.control.runtime_directory import path_of
from tests.support.cluster import command_here
from tests.support.fixtures.secured_cluster import TOKEN, write_files


@pytest.fixture
def files(tmp_path):
    return write_files(tmp_path)


@pytest.mark.parametrize("server", ["http", "dashboard"])
def test_an_address_beyond_loopback_needs_all_three_files(files, server):
    flags = {server: "0.0.0.0:8000", **files}
    assert load(flags, (), {}).web_scheme == "https"
    for name in files:
        with pytest.raises(ConfigError, match=f"add --{name.replace('_', '-')} FILE, or"):
            load(flags | {name: "off"}, (), {})


def test_a_token_without_a_key_makes_the_default_of_bind_private(files, tmp_path):
    (key := tmp_path / "key").touch(0o600)
    key.write_text(command_here("key").stdout)
    flags = {"http": "127.0.0.1:8000", "token": files["token"], "name": "shop"}
    assert load(flags, (), {}).bind == f"ipc://{path_of('shop')}/clients"
    port = "tcp://127.0.0.1:5555"
    for more in ({"key": str(key)}, {"token": "off"}, {"bind": port}):
        assert load(flags | more, (), {}).bind == port


def test_every_source_can_name_the_files(files, tmp_path):
    (tmp_path / "a.toml").write_text("\n".join(f'{n} = "{path}"' for n, path in files.items()))
    environ = {f"CLUSTER_{name.upper()}": path for name, path in files.items()}
    for config in (load({}, (), environ), load({"config": str(tmp_path / "a.toml")}, (), {})):
        assert {name: getattr(config, name) for name in files} == files


@pytest.mark.parametrize(
    ("name", "text", "mode", "error"),
    [
        ("token", "\n", 0o600, "openssl rand"),
        ("token", "short", 0o600, "20 to 1000"),
        ("token", f"{TOKEN}\n" * 3, 0o600, "remove all but 2"),
        ("token", TOKEN, 0o644, "chmod 600"),
        ("tls_key", "no key", 0o600, "matching PEM files"),
    ],
)
def test_a_bad_file_names_the_fix(files, tmp_path, name, text, mode, error):
    (tmp_path / name).write_text(text)
    (tmp_path / name).chmod(mode)
    with pytest.raises(ConfigError, match=error):
        load(files, (), {})


def test_a_certificate_needs_its_key(files):
    with pytest.raises(ConfigError, match="give both"):
        load(files | {"tls_key": "off"}, (), {})


def test_a_token_in_place_of_its_file_is_not_shown():
    with pytest.raises(ConfigError, match="path of a file") as caught:
        load({"token": TOKEN}, (), {})
    assert TOKEN not in str(caught.value)


def test_a_private_key_in_place_of_its_file_is_not_shown(files, tmp_path):
    with pytest.raises(ConfigError, match="path of a PEM file") as caught:
        load(files | {"tls_key": (tmp_path / "tls_key").read_text()}, (), {})
    assert "PRIVATE KEY" not in str(caught.value)
