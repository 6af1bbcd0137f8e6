"""Which tokens a web server accepts, and what it tells the launcher of refused clients."""

import json
import socket
from unittest.mock import Mock

import pytest

from balancer.web import access
from balancer.web.access import MISSING, OLD, WRONG, Access, WarningLog

FIRST, SECOND = b"a" * 20, b"b" * 20
HOSTS = frozenset({"localhost"})


@pytest.fixture
def token_file(tmp_path, monkeypatch):
    monkeypatch.setattr(access, "REREAD_INTERVAL_S", 0.0)
    path = tmp_path / "token"
    path.touch(0o600)
    path.write_bytes(FIRST)
    return path


@pytest.fixture
def launcher():
    return Mock(**{"send.return_value": 1})


def logged(launcher):
    return [json.loads(call.args[0])["text"] for call in launcher.send.call_args_list]


def test_only_the_token_that_is_in_the_file_at_present_is_accepted(token_file, launcher):
    tokens = Access({"token_file": str(token_file)}, HOSTS, launcher).tokens
    assert [tokens.refusal(token) for token in (FIRST, SECOND, b"")] == ["", WRONG, MISSING]
    token_file.write_bytes(SECOND)
    assert [tokens.refusal(token) for token in (FIRST, SECOND)] == [OLD, ""]


def test_a_file_that_has_become_unusable_leaves_the_token_valid(token_file, launcher):
    tokens = Access({"token_file": str(token_file)}, HOSTS, launcher).tokens
    token_file.write_bytes(b"")
    assert tokens.refusal(FIRST) == ""
    assert logged(launcher)[0].startswith(
        "the token file cannot be reloaded, so the previous tokens stay valid: "
    )


def test_host_names_are_checked_unless_there_are_tls_and_a_token(token_file, launcher, monkeypatch):
    monkeypatch.setattr(access, "Certificate", Mock())
    tls, token = {"tls": ["cert", "key"]}, {"token_file": str(token_file)}
    found = [Access(rules, HOSTS, launcher).hosts for rules in ({}, tls, token, tls | token)]
    assert found == [HOSTS, HOSTS, HOSTS, None]


def test_a_cause_of_refusals_is_logged_once_for_all_clients(launcher, monkeypatch):
    monkeypatch.setattr(access, "monotonic", lambda: 1000.0)
    log = WarningLog(launcher)
    for host, cause in (("a", "no token"), ("b", "no token"), ("b", "no TLS")):
        log.refused(host, cause)
    assert logged(launcher) == [
        "a client at a was refused: no token",
        "a client at b was refused: no TLS",
    ]


def test_a_warning_for_a_launcher_that_does_not_read_is_dropped():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        log = WarningLog(ours)
        assert not all(log.send({"op": "log", "text": "x" * 1000}) for _ in range(10_000))
