"""The parser of the command line: repeated switches and bad arguments."""

import pytest

from balancer.cli.main import main
from balancer.system.text.run_and_install_commands import TO_TYPE
from tests.unit.cli.running import refusal


def test_the_last_of_two_switches_counts(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--no-restart", "--restart", "--print-config"]) == 0
    assert "restart = true" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (
            ["statsu"],
            "or module:attribute); did you mean 'status'?",
        ),
        (
            ["jobs"],
            "'jobs' is neither a command nor a handler (a module in this directory or an installed",
        ),
        (["jobs.py"], "; write jobs for all its tasks, or jobs:FUNCTION"),
        (["./shop/jobs.py"], "; write shop.jobs for all its tasks, or shop.jobs:FUNCTION"),
        (["my-jobs.py"], "; write my-jobs for all its tasks, or my-jobs:FUNCTION"),
        (["/srv/jobs.py"], "or module:attribute), for example"),
        (
            ["--try-timeout=12m", "--deadline=1m", "--deadline-max=5m"],
            "raise --deadline and --deadline-max (300s), or lower --try-",
        ),
        (["--try-timeout=5m", "--deadline-max=5m"], "raise --deadline-max (300s), or lower --try-"),
        (["--try-timeout", "12m", "--deadline", "1m"], "raise --deadline or lower --try-"),
        (["health"], "status --check"),
        (["shop.jobs.resize"], "'shop.jobs.resize' is neither a command nor a handler"),
        (["atop"], "or module:attribute), for example"),
        (["a:b", "status"], f"'status' must be the first word: {TO_TYPE} status [options]"),
        (["a:"], "HANDLER: 'a:' is not a handler"),
        (["a:b,a:c"], "HANDLER: 'a:b,a:c' is not a handler; give each handler as a separate"),
        (["--try-timout", "3s"], "unknown option '--try-timout'; did you mean '--try-timeout'?"),
        (["--try-timout=3s"], "unknown option '--try-timout'; did you mean '--try-timeout'?"),
        (["--port", "80"], "unknown option '--port'; write --bind tcp://HOST:PORT"),
        (["--health=80"], "unknown option '--health'; --dashboard HOST:PORT serves /healthz"),
        (["-v"], "unknown option '-v'; --access-log adds each request to the log"),
        (["a:b", "-vv"], "unknown option '-vv'; --access-log adds"),
        (["--verbose", "a:b"], "unknown option '--verbose'; --access-log adds"),
        (["--debug"], "unknown option '--debug'; --access-log adds"),
        (["--dead", "3s"], "unknown option '--dead'"),
        (["--weight=3"], "'weight' is an option of a single pool; write it in a [[pool]] table"),
        (["--worker", "2"], "unknown option '--worker'; did you mean '--workers'?"),
        (["--deadline"], f"argument --deadline: expected one argument (see {TO_TYPE} --help)"),
        (["--deadline", "soon"], "--deadline: 'soon' is not a duration"),
        (
            ["--bind", "tcp://0.0.0.0:1"],
            "refused: 'tcp://0.0.0.0:1' would open the cluster",
        ),
        (["-w0"], "--workers: '0' is out of range"),
        (["--config", "no\n.toml"], "cannot read no\\n.toml: No such file or directory"),
        (["status", "--jsn"], "unrecognized arguments: --jsn"),
        (["stop", "now"], "unrecognized arguments: now"),
        (["stop", "--name", "../x"], "--name: '../x' is not a valid name"),
    ],
)
def test_bad_arguments_are_refused_in_one_line(
    capsys: pytest.CaptureFixture[str], arguments: list[str], reason: str
) -> None:
    assert reason in refusal(capsys, *arguments)
