"""Two commands that need no running cluster: ``check`` imports handlers, ``key`` makes a secret."""

import os
import stat
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

from balancer.cli.arguments import BAD_CONFIGURATION, FAILED, OK, parse_command
from balancer.config.cluster import Config
from balancer.net.keys.key_file import KEY_COMMAND, format_line
from balancer.text.number_format import plural
from balancer.text.printable_text import printable_block, printable_line, short_message

if TYPE_CHECKING:
    from balancer.launcher.reload.handler_check import CheckResult


def check_handlers(config: Config) -> int:
    """Import every handler in a trial process and print a line for each. Tracebacks go to
    stderr."""
    from balancer.launcher.reload.handler_check import check

    results = check(config, _show_output)
    lines = {result.handler: _line(result) for result in results}
    for pool in config.pools:
        if not pool.handler:
            lines[pool.name] = f"ok, {plural(len(pool.endpoints), 'endpoint')}, not contacted"
    width = max(map(len, lines))
    for name, line in lines.items():
        print(short_message(f"{name:<{width}}  {line}"), flush=True)
    # Two handlers of one module fail with the same traceback.
    for trace in dict.fromkeys(result.traceback for result in results if result.traceback):
        print(printable_block(trace), file=sys.stderr)
    if any(result.is_unknown for result in results):
        return BAD_CONFIGURATION
    return OK if all(result.is_ok for result in results) else FAILED


def _show_output(handler: str, line: str) -> None:
    print(printable_line(f"{handler} | {line}"), file=sys.stderr)


def _line(result: "CheckResult") -> str:
    if not result.is_ok:
        return f"failed: {result.error}"
    line = f"ok, imported in {result.import_s * 1000:.0f} ms"
    if result.not_preloaded is None:
        return line
    if result.not_preloaded:
        return f"{line}; cannot be preloaded: {result.not_preloaded}"
    return "; ".join(filter(None, [line, "can be preloaded", result.left_out]))


def print_key(argv: list[str]) -> int:
    """Print a new secret key for a key file. If stdout is a file, first make it private."""
    from balancer.net.keys.curve import new_secret  # It loads zmq.

    parse_command(argv, "key")
    with suppress(OSError):  # some file systems have no modes; reading the file reports that
        if stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
    print(format_line(new_secret()), end="", flush=True)
    if sys.stdout.isatty():
        print(f"To create a key file: {KEY_COMMAND}", file=sys.stderr)
    return OK
