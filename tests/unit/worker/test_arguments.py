"""The command line of a worker. Nothing is bound here, and no file is read."""

import pytest

from balancer.worker.arguments import parse_arguments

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
