"""A refusal quotes little of its input, and an endless input is refused at once."""

import io
import os
import resource
import subprocess
import sys
from pathlib import Path

import pytest

from balancer import Client
from balancer.cli.main import main
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import load
from balancer.protocol.net.keys.certificate import Certificate
from balancer.system.text.printable_text import MESSAGE_CHARACTERS_MAX, excerpt
from balancer.system.text.text_files import read_lines
from tests.support.client.command_line import run as run_client
from tests.support.ports import free_address
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

LONG = "long word " * 9000
WORD = "w" * 90_000


def test_an_excerpt_keeps_both_ends() -> None:
    assert excerpt("abcdefg", 7) == "abcdefg"
    assert excerpt("abcdefgh", 7) == "abc…fgh"


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (f"deadline = '{LONG}'", "is not a duration; write it like"),
        (f"max_body = '{LONG}'", "is not a size; write it like"),
        (f"bind = '{LONG}'", "is not an address; write"),
        (f"log_format = '{LONG}'", "is not a valid choice; write"),
        (f"workers = {'9' * 4000}", "is out of range; write"),
        (f"handlers = ['{LONG}:']", "is not a handler; write"),
        (f"handlers = ['a/{WORD}:f']", "is not a handler; write"),
        (f"'{LONG}' = 1", "unknown option"),
        (f"[{WORD}]\n[{WORD}]", "twice (at line 2"),
        (f"[[pool]]\nhandler = 'a:b'\noverflow = '{LONG}'", "is not a valid name; write"),
        (f"[[pool]]\nhandler = 'a:b'\nenv = {{ '{LONG}' = '1' }}", "is not a valid name for an"),
    ],
    ids=lambda text: text[:12],
)
def test_a_long_value_in_the_configuration_is_shortened_in_the_error(
    tmp_path: Path, line: str, cause: str
) -> None:
    (tmp_path / "c.toml").write_text(line)
    with pytest.raises(ConfigError) as raised:
        load({"config": str(tmp_path / "c.toml")}, [], {})
    assert cause in str(raised.value)
    assert str(raised.value).count("long word") < 12
    assert str(raised.value).count("ww") < 120
    assert len(str(raised.value)) <= MESSAGE_CHARACTERS_MAX


@pytest.mark.parametrize(
    "arguments",
    [
        [LONG],
        [f"--{WORD}"],
        ["--config", LONG],
        ["status", LONG],
        ["status", "--name", LONG],
        ["events", "--last", LONG],
        ["bench", "--request", LONG],
        ["bench", "--payload", LONG],
        ["bench", "--rate", LONG],
    ],
    ids=lambda arguments: " ".join(arguments)[:16],
)
def test_a_long_argument_is_shortened_in_the_error(
    arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(arguments) == 2
    assert 0 < len(capsys.readouterr().err) < 500


def limit_memory() -> None:
    if sys.platform == "linux":  # macOS refuses a limit below the mapped size
        resource.setrlimit(resource.RLIMIT_DATA, (1 << 30, 1 << 30))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["run_cluster.py", "--print-config", "--config", "/dev/zero"], "is larger than 4MiB"),
        (["run_cluster.py", "--print-config", "--config", "/dev/stdin"], "is larger than 4MiB"),
        (["run_cluster.py", "bench", "--payload", "/dev/zero"], "use a regular file"),
    ],
)
def test_an_endless_file_is_refused_in_one_line(arguments: list[str], cause: str) -> None:
    with open("/dev/zero", "rb") as endless:
        done = subprocess.run(
            [sys.executable, *arguments],
            cwd=PROJECT,
            stdin=endless,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            preexec_fn=limit_memory,
        )
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
    assert cause in done.stderr


def test_a_configuration_may_come_from_a_pipe() -> None:
    reading, writing = os.pipe()
    os.write(writing, b"name = 'piped'")
    os.close(writing)
    assert load({"config": f"/dev/fd/{reading}"}, [], {}).name == "piped"
    os.close(reading)


@pytest.mark.slow
def test_a_line_without_an_end_is_refused_after_the_lines_before_it() -> None:
    lines = read_lines(io.BufferedReader(io.BytesIO(b"one\ntwo\n".ljust(129 << 20, b"x"))))
    assert [next(lines), next(lines)] == ["one", "two"]
    with pytest.raises(ValueError, match="line 3 is longer than 128MiB"):
        next(lines)


def test_the_limit_is_for_each_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("balancer.system.text.text_files.LINE_CHARACTERS_MAX", 3)
    file = io.BufferedReader(io.BytesIO(b"one\r\ntwo\nsix"))
    assert list(read_lines(file)) == ["one", "two", "six"]


def test_a_huge_certificate_file_is_refused(tmp_path: Path) -> None:
    (file := tmp_path / "disk.img").touch()
    os.truncate(file, 1 << 26)
    with pytest.raises(ValueError, match="too large: give --tls-cert"):
        Certificate(str(file), str(file))


@pytest.mark.parametrize(
    ("arguments", "stdin", "cause"),
    [
        (["--json"], f'{{"a": "{LONG}"', "is not JSON: Expecting ',' delimiter"),
        (["--json", LONG], "", "is not JSON"),
        (["--timeout", LONG], "", "is not a duration"),
        (["--timeout", "0" + " " * 9000], "", "must be longer than 0"),
        (["--connect", LONG], "", "cannot connect to"),
        (["--key-file", LONG], "", "cannot read the key file"),
        ([f"--{WORD}"], "", "unrecognized arguments"),
        ([f"--json={WORD}"], "", "ignored explicit argument"),
    ],
    ids=range(8),
)
def test_a_long_input_of_the_client_is_shortened_in_the_error(
    arguments: list[str], stdin: str, cause: str
) -> None:
    status, _, errors = run_client("--connect", free_address(), *arguments, stdin=stdin)
    assert status != 0
    assert cause in errors
    assert len(errors.splitlines()[-1]) < 600


@pytest.mark.parametrize("option", ["route", "key", "priority", "timeout", "try_timeout"])
def test_a_long_option_of_a_call_is_shortened_in_the_error(option: str) -> None:
    with Client(free_address()) as client, pytest.raises((TypeError, ValueError)) as raised:
        client.send(1, **{option: [LONG]})
    assert len(str(raised.value)) < 200
