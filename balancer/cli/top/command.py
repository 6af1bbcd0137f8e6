"""The command ``top``: its arguments, and the check that the terminal can show it."""

import argparse
import sys
from collections.abc import Mapping, Sequence

from balancer.cli.arguments import parse_command, select_cluster, ways_to_install
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.value_types import duration
from balancer.system.text.run_and_install_commands import TO_TYPE
from balancer.system.text.units import as_type

INTERVAL_MIN_S = 0.1
INTERVAL_S = 1.0
_PLAIN_TERMINALS = ("dumb", "unknown")


def top(argv: Sequence[str], environ: Mapping[str, str]) -> int:
    """Show a running cluster until the user quits; return the exit code."""
    flags = parse_command(argv, "top", _add_interval)
    interval_s = flags.pop("interval", INTERVAL_S)
    name = select_cluster(flags, environ)
    _refuse_without_terminal(environ)
    try:
        from balancer.cli.top.app import run
    except ModuleNotFoundError as error:
        if error.name not in ("prompt_toolkit", "rich"):
            raise
        fix = ways_to_install("prompt_toolkit rich")
        raise ConfigError(f"top needs the optional dependencies of the extra 'ui': {fix}") from None
    return run(name, interval_s)


def _add_interval(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--interval",
        metavar="DURATION",
        type=as_type(duration(INTERVAL_MIN_S).read),
        help="time between updates (default: 1s)",
    )


def _refuse_without_terminal(environ: Mapping[str, str]) -> None:
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise ConfigError(f"top needs a terminal; without one, use: {TO_TYPE} status")
    kind = environ.get("TERM", "")
    if kind in _PLAIN_TERMINALS:
        raise ConfigError(f"a terminal with TERM={kind} cannot show 'top'; use: {TO_TYPE} status")
