"""The key file: how it is made, read and refused."""

import subprocess

import pytest

from balancer.protocol.net.keys.curve import new_secret
from balancer.protocol.net.keys.key_file import KeyFile, KeyFileError, read_secrets
from tests.support.cluster import command_here, run_cluster_command
from tests.support.machines.key_files import write_keys

VERSION_1 = "curve1 1#234abcde%nSc0ABCDE.-:+=^!/*?&<>()[]{}@"
"""Every later version must read this line."""


@pytest.fixture
def path(tmp_path):
    (tmp_path / "cluster.key").touch(0o600)
    return tmp_path / "cluster.key"


@pytest.mark.slow
def test_the_command_makes_a_private_file_and_adds_a_second_key(path):
    path.chmod(0o644)
    for _ in range(2):
        with path.open("a") as file:
            subprocess.run(run_cluster_command("key"), stdout=file, check=True)
    assert path.stat().st_mode & 0o777 == 0o600
    assert len(set(read_secrets(str(path)))) == 2


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_version_1_is_read_however_it_was_saved(path, encoding):
    path.write_bytes(f"# a comment\r\n\r\n {VERSION_1} \r\n".encode(encoding))
    assert read_secrets(str(path)) == (VERSION_1[-40:].encode(),)


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        ("", "key > cluster.key"),
        (VERSION_1[:-1], "not a key file"),
        (VERSION_1.replace("curve1", "curve2"), "not a key file"),
        (VERSION_1.replace("%nSc0", "%nSc1"), "not a key file"),
        (VERSION_1.replace("A", "~"), "not a key file"),
        (f"{VERSION_1}\n" * 3, "remove all but 2"),
    ],
)
def test_an_error_names_the_fix_and_no_secret(path, text, fix):
    path.write_text(text)
    with pytest.raises(KeyFileError, match=fix) as raised:
        KeyFile(path)
    assert "abcde" not in str(raised.value)


@pytest.mark.parametrize("text", [VERSION_1, VERSION_1[-40:]], ids=["line", "secret"])
def test_a_key_in_place_of_its_file_is_not_shown(text):
    with pytest.raises(KeyFileError, match="not its content") as raised:
        KeyFile(text)
    assert "abcde" not in str(raised.value)


@pytest.mark.parametrize("mode", [0o644, 0o660])
def test_a_file_that_all_can_read_or_a_group_can_write_is_refused(path, mode):
    path.write_text(VERSION_1)
    path.chmod(mode)
    with pytest.raises(KeyFileError, match="chmod 600"):
        KeyFile(path)


def test_changes_are_followed_but_a_half_written_file_is_not(path):
    old, new = new_secret(), new_secret()
    keys = KeyFile(write_keys(path, old))
    write_keys(path, old, new)
    assert keys.secrets() == (old, new)
    path.write_text("curve1 ")
    assert keys.secrets() == (old, new)


@pytest.mark.parametrize("host", ["0.0.0.0", "*", "[::]", "192.0.2.1", "host.example"])
def test_only_a_key_allows_an_address_beyond_loopback(path, host):
    arguments = ["--bind", f"tcp://{host}:5555", "--print-config"]
    refused = command_here(*arguments)
    [line] = refused.stderr.splitlines()
    assert refused.returncode == 2
    assert "key > cluster.key" in line
    assert command_here(*arguments, "--key", write_keys(path, new_secret())).returncode == 0
