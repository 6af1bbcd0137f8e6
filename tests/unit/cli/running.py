"""Run the command line, and read what it prints."""

import os
from unittest.mock import patch

import pytest

from balancer.cli.main import main
from tests.support.cluster import command_here


def run(*arguments: str, **environ: str) -> tuple[int, str, str]:
    """Exit code, stdout and stderr of a command with these variables."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("CLUSTER_")}
    with patch.dict(os.environ, clean | environ, clear=True):
        done = command_here(*arguments)
    return done.returncode, done.stdout, done.stderr


def refusal(capsys: pytest.CaptureFixture[str], *arguments: str) -> str:
    """The one line with which the arguments are refused, without its beginning."""
    assert main(list(arguments)) == 2
    shown = capsys.readouterr()
    assert shown.out == ""
    assert shown.err.startswith("run_cluster.py: error: ")
    assert shown.err.count("\n") == 1
    return shown.err.removeprefix("run_cluster.py: error: ").rstrip("\n")
