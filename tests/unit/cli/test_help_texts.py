"""What ``--help`` shows."""

import re

import pytest

from balancer.cli.help_texts import COMMANDS, COMMON_OPTIONS
from balancer.config.options import OPTIONS
from tests.support.manual.pages import README
from tests.unit.cli.running import run


def test_help_names_every_option_with_its_default_and_every_command() -> None:
    code, shown, errors = run("--help", COLUMNS="1000")
    assert (code, errors) == (0, "")
    for option in OPTIONS:
        assert option.flag in shown
        assert f"{option.help} (default: {option.shown_default})" in shown
    assert " -w, --workers N|MIN..MAX" in shown
    assert "--no-restart" in shown
    for command in COMMANDS:
        assert re.search(rf"^  {command} .*  [a-z]+ ", shown, re.M), command


def test_help_has_examples_then_common_options_then_commands_then_all_options() -> None:
    _, shown, _ = run("--help")
    headings = re.findall(r"^(\w+).*:$", shown, re.M)
    assert headings[:3] == ["examples", "common", "commands"]
    assert headings[3:8] == ["cluster", "workers", "network", "web", "logs"]


def test_the_short_help_fits_two_screens_and_has_the_options_of_the_readme() -> None:
    code, shown, _ = run("-h")
    assert (code, len(shown.splitlines()) <= 50) == (0, True)
    flags = set(re.findall(r"--\w[\w-]+", README.text))
    assert {*flags, *COMMANDS, "--access-log", "--help"} <= set(shown.split())


def test_help_shows_the_common_options_by_topic() -> None:
    _, shown, _ = run("--help")
    common = shown.partition("\ncommon options")[2].partition("\n\n")[0]
    assert re.findall(r"^  (\w+)", common, re.M) == list(COMMON_OPTIONS)
    metavars = {option.short_flag or option.flag: option.kind.metavar for option in OPTIONS}
    found = re.findall(r"  (-[\w-]+) ?(\S*)  ", common)
    metavars["--no-restart"] = metavars["--restart"]
    assert len(found) == sum(map(len, COMMON_OPTIONS.values()))
    for flag, metavar in found:
        assert metavars[flag].startswith(metavar), flag
        assert bool(metavar) == bool(metavars[flag]), flag


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        ("--try-timeout", "before it is killed.*default: 30s; all of a 'deadline' that you set"),
        ("--deadline", "default: 100s, or three times try_timeout"),
    ],
)
def test_the_help_of_a_time_limit_says_how_it_follows_the_other(flag: str, text: str) -> None:
    _, shown, _ = run("--help", COLUMNS="1000")
    assert re.search(rf"^  {flag} DURATION\s+.*{text}", shown, re.M)


def test_help_fits_into_80_columns_but_for_the_fixed_texts() -> None:
    _, shown, _ = run("--help", COLUMNS="80")
    assert max(map(len, shown.splitlines())) <= 92


@pytest.mark.parametrize("command", ["check", "status", "stop"])
def test_each_command_has_its_help(command: str) -> None:
    code, shown, _ = run(command, "--help")
    assert code == 0
    assert "--name NAME" in shown
    assert ("--json" in shown) == (command == "status")
