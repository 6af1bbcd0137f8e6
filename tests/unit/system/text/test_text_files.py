"""Configuration and piped requests mean the same however they were saved."""

import io
import os
import socket
import subprocess

import pytest

from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import load
from balancer.system.text.text_files import read_lines
from tests.support.client.command_line import COMMAND
from tests.support.fakes.fake_balancer import balancing
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

LINES = ["# größe 😀 \u0a0d", "", "name = 'blue'", "[[pool]]", "handler = 'jobs:größe'"]


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r", "\r\r\n"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_every_encoding_and_line_end_gives_the_same_lines(tmp_path, encoding, mark, end):
    data = (mark + end.join(LINES)).encode(encoding)
    assert list(read_lines(io.BufferedReader(io.BytesIO(data)))) == LINES
    (tmp_path / "c.toml").write_bytes(data)
    config = load({"config": str(tmp_path / "c.toml")}, [], {})
    assert (config.name, config.pools[0].handler) == ("blue", "jobs:größe")


@pytest.mark.parametrize("line", [b"a\n", b"a\r\n", "a\n".encode("utf-16"), b"longer\n"])
def test_a_line_does_not_wait_for_the_next(line):
    ours, theirs = socket.socketpair()
    with ours, theirs, ours.makefile("rb") as file:
        ours.settimeout(PATIENCE_S)
        theirs.sendall(line)
        assert next(read_lines(file)) in ("a", "longer")


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("\r\n# café".encode("cp1252"), "line 2 is not UTF-8: its byte 0xE9 .* save it as UTF-8"),
        ("name = 'a'".encode("utf-16")[:-1], "begins as UTF-16, but is cut off"),
        (b"# one\n" + "name = 'a'".encode("utf-16-le"), "line 2 has a zero byte"),
        ("name = \u201ca\u201d".encode(), "left double quotation mark"),
        ("\nname\u00a0= 'a'".encode(), "no-break space"),
    ],
)
def test_an_unreadable_file_is_refused_with_the_cause(tmp_path, data, cause):
    (tmp_path / "c.toml").write_bytes(data)
    with pytest.raises(ConfigError, match=cause):
        load({"config": str(tmp_path / "c.toml")}, [], {})


def test_variables_may_come_from_a_file_with_windows_line_ends():
    assert load({}, [], {"CLUSTER_NAME": "blue\r", "CLUSTER_CONFIG": "\r"}).name == "blue"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "error"),
    [
        ("é\r\r \t\rb\r".encode("utf-16"), ""),
        ("\ufeffé\r\n\ufeffb\r\n\x1a".encode(), ""),
        ("é\n".encode() + b"\xe9\nb", "line 2 is not UTF-8"),
    ],
)
def test_piped_requests_are_decoded_and_an_undecodable_line_is_named(data, error):
    with balancing() as up:
        command = [*COMMAND, "--connect", up.address]
        in_utf_8 = os.environ | {"LC_ALL": "C", "PYTHONUTF8": "1"}
        ended = subprocess.run(
            command, input=data, env=in_utf_8, cwd=PROJECT, capture_output=True, timeout=PATIENCE_S
        )
    assert (ended.returncode, ended.stdout.decode()) == (bool(error), "é\nb\n")
    assert error in ended.stderr.decode()


@pytest.mark.parametrize(("saved_in", "of_locale"), [("utf-8", "ascii"), ("cp1252", "cp1252")])
def test_the_encoding_of_the_locale_applies_unless_it_is_ascii(saved_in, of_locale):
    file = io.BufferedReader(io.BytesIO("café".encode(saved_in)))
    assert list(read_lines(file, of_locale)) == ["café"]
