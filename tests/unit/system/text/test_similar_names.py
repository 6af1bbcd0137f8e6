"""A hint suggests only what is related, and names only what its reader can open."""

import re
from pathlib import Path

import pytest

from tests.support.cluster import command_here


def refusal(*arguments):
    ended = command_here(*arguments)
    assert ended.returncode == 2
    return ended.stderr


@pytest.mark.parametrize(
    "word",
    ["--user", "--pid", "--spew", "--log-config", "--keep-alive", "--loop", "--debug", "start"],
)
def test_an_unrelated_word_gets_no_suggestion(word):
    assert "did you mean" not in refusal(word)


@pytest.mark.parametrize(
    ("word", "intended"),
    [
        ("--wokers", "--workers"),
        ("--bnid", "--bind"),
        ("--bimd", "--bind"),
        ("--conc", "--concurrency"),
        ("--try_timeout", "--try-timeout"),
        ("--access-logfile", "--access-log"),
        ("stpo", "stop"),
    ],
)
def test_a_misspelt_or_abbreviated_word_gets_its_name(word, intended):
    assert f"did you mean {intended!r}?" in refusal(word)


def test_an_unrelated_key_of_a_file_gets_the_list_of_keys(tmp_path):
    (tmp_path / "cluster.toml").write_text('threads = 4\nbacklog = 2\nhost = "a"')
    assert "write one of name, " in refusal("--config", str(tmp_path / "cluster.toml"))


def test_a_file_is_not_taken_for_a_handler_or_a_name(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("cluster.yaml").touch()
    assert "write --config cluster.toml" in refusal("cluster.toml")
    assert "did you mean" not in refusal("cluster.yaml")
    assert "did you mean" not in refusal("status", "cluster.toml")


def test_the_page_of_a_hint_can_be_opened_from_any_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    [page] = re.findall(r"; ([^;]+\.md) ", refusal("--timeout", "5"))
    assert "--timeout" in Path(page).read_text()


@pytest.mark.parametrize(
    "shown",
    [
        "--log-format text|json",
        "--queue-timeout DURATION|off",
        "--hedge-after DURATION|p95|off",
        "--sticky-wait DURATION|forever",
        "--runtime-dir DIR|auto",
    ],
)
def test_help_lists_the_allowed_values(shown):
    assert shown in command_here("--help").stdout
