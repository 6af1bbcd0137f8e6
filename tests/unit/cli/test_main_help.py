"""The word ``help``, and what an unknown command says."""

import pytest

from tests.support.cluster import command_here


@pytest.mark.parametrize("command", [(), ("status",)])
def test_help_shows_the_help(command):
    shown = command_here("help", *command)
    assert (shown.returncode, shown.stdout) == (0, command_here(*command, "--help").stdout)
    assert shown.stdout.startswith("usage: ")


@pytest.mark.parametrize("word", ["frobnicate", "statsu", "serve"])
def test_an_unknown_command_names_the_help(word):
    refused = command_here(word)
    assert refused.returncode == 2
    assert refused.stderr.endswith(" --help)\n")
