"""The command ``key``: print a new secret for a key file."""

import os
import stat
import sys
from contextlib import suppress

from balancer.cli.arguments import OK, parse_command
from balancer.net.keys.key_file import KEY_COMMAND, format_line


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
