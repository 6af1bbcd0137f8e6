"""What the commands print for programs is valid in every locale."""

import json
import os
import subprocess
import sys
import tomllib

import pytest

from balancer.web.gateway.http_response import encode_json
from tests.support.fakes.fake_balancer import balancing
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

VALUE = {"größe": ["€ \x85 ソ \U0001f680"]}


def output(encoding: str, *arguments: str) -> bytes:
    """Return what Python prints in this encoding. Its arguments are UTF-8 in every locale."""
    variables = {**os.environ, "PYTHONIOENCODING": encoding, "PYTHONUTF8": "1"}
    command = [sys.executable, *map(str.encode, arguments)]
    return subprocess.check_output(command, cwd=PROJECT, env=variables, timeout=PATIENCE_S)


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["ascii", "latin-1", "shift_jis", "utf-8"])
def test_the_client_prints_json(encoding: str) -> None:
    with balancing() as up:
        client = ("-m", "balancer.client", "--connect", up.address, "--json")
        printed = output(encoding, *client, json.dumps(VALUE), json.dumps("é"))
        whole_reply = output(encoding, *client, "-v", json.dumps(VALUE))
    assert [json.loads(line) for line in printed.splitlines()] == [VALUE, "é"]
    assert printed.isascii() == (encoding != "utf-8")
    assert json.loads(whole_reply)["body"] == VALUE


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["ascii", "cp1252"])
def test_printed_files_are_utf_8(encoding: str) -> None:
    printed = output(encoding, "run_cluster.py", "größe:ソ", "--print-config").decode()
    assert "größe:ソ" in str(tomllib.loads(printed))
    assert "größe:ソ" in output(encoding, "run_cluster.py", "systemd", "größe:ソ").decode()


def test_json_for_http_is_one_line_for_every_reader() -> None:
    text = "é\n\r\x0b\x1c\x85\u2028\u2029data: 1"
    (line,) = encode_json(text).decode().splitlines()
    assert json.loads(line) == text
