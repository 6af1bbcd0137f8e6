"""The options of the command."""

import argparse
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NoReturn

from balancer.client.client import DEFAULT_ADDRESS, DEFAULT_TIMEOUT_S
from balancer.system.text.printable_text import quoted, short_message
from balancer.system.text.units import format_duration_s, parse_duration_s
lazy from balancer.protocol.net.keys.key_file import FILE_BYTES_MAX, FORMAT


class _ClientParser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        super().error(short_message(message))


def call_parser(environ: Mapping[str, str], program: str) -> argparse.ArgumentParser:
    """Return the parser of the command's arguments."""
    parser = _ClientParser(
        prog=program,
        description="Send requests to a running cluster and print the replies.",
        epilog="If the first of several words names a function, the others are its arguments, as "
        "in 'add 1 b=2'. After '--' or with --route, each word is a request. "
        "Without a REQUEST, each line of the standard input is sent as one request. "
        "The lines run at the same time, and their results are printed in order. "
        "Empty lines are skipped. "
        "At a terminal there is a prompt; enter 'exit' to leave it. "
        "Exit status: 0 all requests were answered, 1 some were not, 2 bad arguments.",
    )
    parser.add_argument("requests", metavar="REQUEST", nargs="*", help="a request to send")
    parser.add_argument(
        "--file",
        help="send the bytes of this file as one request; '-' is the standard input. A result of "
        "bytes is written unchanged, except to a terminal or with --json",
    )
    cluster = parser.add_mutually_exclusive_group()
    cluster.add_argument("--name", help="the name of a running cluster on this machine")
    cluster.add_argument(
        "--connect",
        metavar="ADDRESS",
        action="append",
        help="address of the cluster; repeat the option to give several addresses, which are "
        "tried in turn (default: $CLUSTER_BIND, else the private socket of the cluster "
        f"$CLUSTER_NAME or 'default' if it has one, else {DEFAULT_ADDRESS})",
    )
    parser.add_argument(
        "--timeout",
        metavar="DURATION",
        type=_timeout_s,
        default=DEFAULT_TIMEOUT_S,
        help=f"timeout of each request (default: {format_duration_s(DEFAULT_TIMEOUT_S)}, "
        "or the cluster's deadline if that is longer); for a line of the standard input, it begins "
        "when a worker starts on the line",
    )
    parser.add_argument(
        "--route", help="send the requests to this route, or to the handler of this name"
    )
    _add_key_options(parser, environ)
    parser.add_argument(
        "--json",
        action="store_true",
        help="parse each request as JSON, and print each result as JSON",
    )
    parser.add_argument(
        "-v",
        "--verbose",
        action="store_true",
        help="also print the status, the worker and the failed attempts",
    )
    return parser


def _timeout_s(text: str) -> float:
    try:
        timeout_s = parse_duration_s(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if timeout_s <= 0:
        raise argparse.ArgumentTypeError(f"the timeout must be longer than 0, not {quoted(text)}")
    return timeout_s


def _add_key_options(parser: argparse.ArgumentParser, environ: Mapping[str, str]) -> None:
    """Add the options for both kinds of key: the secret file, and the key that picks a worker."""
    parser.add_argument(
        "--key-file",
        metavar="FILE",
        type=lambda text: None if text == "off" else text,
        default=environ.get("CLUSTER_KEY", "").rstrip("\r\n") or None,
        help="the key file of the cluster, or 'off' (default: $CLUSTER_KEY)",
    )
    parser.add_argument(
        "--session-key",
        metavar="KEY",
        help="requests with the same key go to the same worker; lines then run one after another",
    )
    parser.add_argument(
        "--key",
        action=_EitherKey,
        help="acts as --key-file if KEY ends in .key or is the path of a key file; otherwise it "
        "acts as --session-key",
    )


class _EitherKey(argparse.Action):
    def __call__(self, _: Any, namespace: Any, values: Any, option_string: Any = None) -> None:
        is_file = values.endswith(".key") or _is_key_file(os.path.expanduser(values))
        setattr(namespace, "key_file" if is_file else "session_key", values)


def _is_key_file(path: str) -> bool:
    """Return True if the path is a key file. An unreadable or damaged key file counts, too, so that
    the client reports the problem and does not connect without encryption."""
    if not os.path.isfile(path):
        return False
    with suppress(OSError), open(path, "rb") as file:
        # Removing the zero bytes also finds the marker in a file that was saved as UTF-16.
        return FORMAT.encode() in file.read(FILE_BYTES_MAX).replace(b"\0", b"")
    return True
