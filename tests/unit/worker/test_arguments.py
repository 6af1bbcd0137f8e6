"""The command line of a worker. Nothing is bound here, and no file is read."""

import os
import subprocess
import sys
from unittest.mock import patch

import pytest

from balancer.system.text.advice import NO_EFFECT
from balancer.worker.arguments import parse_arguments
from tests.support.processes import PROJECT

LOCAL = "jobs:resize --bind tcp://127.0.0.1:6001"


def test_the_options_are_read_with_their_units():
    line = f"{LOCAL} --max-body 2MiB --stop-grace 500ms --concurrency 8"
    options = parse_arguments(line.split())
    assert (options.handler, options.bind) == ("jobs:resize", "tcp://127.0.0.1:6001")
    assert (options.max_body, options.stop_grace, options.concurrency) == (2 * 1024**2, 0.5, 8)


def test_the_defaults_are_those_of_the_help():
    options = parse_arguments(LOCAL.split())
    assert (options.max_body, options.stop_grace, options.concurrency) == (16 * 1024**2, 25, 1)


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("jobs:resize", "is required"),
        (f"{LOCAL} --concurrency 0", "is not a number from 1"),
        (f"{LOCAL} -w 2", "several workers need --key"),
        (f"{LOCAL} --memory-limit 1GiB", "--memory-limit: needs --key"),
        (f"{LOCAL}-6004 --key key", "is a range"),
        ("jobs:resize --bind tcp://127.0.0.1:65535 --key key -w 2", "go beyond 65535"),
    ],
)
def test_a_wrong_option_is_refused_with_its_cause(line, error, capsys):
    with pytest.raises(SystemExit, match="2"):
        parse_arguments(line.split())
    assert error in capsys.readouterr().err


def test_an_empty_address_is_refused_as_an_address(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse_arguments(["jobs:work", "--bind", ""])
    assert "argument --bind: '' is neither" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "variables", "names"),
    [
        (LOCAL, "KEY=k MAX_BODY=1MiB OTEL=true", "CLUSTER_KEY CLUSTER_MAX_BODY CLUSTER_OTEL"),
        (LOCAL, "STOP_GRACE=3s CONCURRENCY=many", "CLUSTER_STOP_GRACE CLUSTER_CONCURRENCY"),
        (LOCAL, "CONFIG=a.toml HANDLERS=a:b", "CLUSTER_CONFIG CLUSTER_HANDLERS"),
        (f"{LOCAL} --key k", "KEY=k WORKERS=4 DEADLINE=5s", "CLUSTER_WORKERS CLUSTER_DEADLINE"),
        (LOCAL, "KEY=off APP=off OTEL=false CONCURRENCY=1 DEADLINE=100s MAX_BODY=", ""),
        (LOCAL, "BIND=tcp://127.0.0.1:1 NAME=blue RUNTIME_DIR=/run/jobs REGION=north", ""),
        ("jobs:resize --bind ipc://worker.sock", "KEY=k", ""),
        (f"{LOCAL} --max-requests 9 --max-rss 1GiB", "", "--max-requests --max-rss"),
        (f"{LOCAL} --stop-grace 9s", "", "--stop-grace"),
        (f"{LOCAL} --stop-grace 9s --app", "", ""),
        (f"{LOCAL} --stop-grace 9s --concurrency 2", "", ""),
        (f"{LOCAL} --stop-grace 9s --max-requests 9 --max-rss 1GiB --key k", "", ""),
        (f"{LOCAL} --max-requests 9 --launcher-fd 9", "KEY=k", ""),
        (f"{LOCAL} --app --import-in-loop asyncio", "KEY=k", ""),
    ],
)
def test_a_flag_or_variable_without_effect_gets_a_warning(line, variables, names, capsys):
    environ = dict(f"CLUSTER_{pair}".split("=") for pair in variables.split())
    with patch.dict(os.environ, environ, clear=True):
        parse_arguments(line.split())
    lines = capsys.readouterr().err.splitlines()
    assert sorted(line.split()[1] for line in lines) == sorted(names.split())
    assert all(NO_EFFECT in line for line in lines)


@pytest.mark.slow
def test_reading_the_options_does_not_import_shutil():
    code = (
        "import sys; from balancer.worker.arguments import parse_arguments\n"
        "parse_arguments(['jobs:f', '--check']); sys.exit('shutil' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-S", "-c", code], cwd=PROJECT).returncode == 0
