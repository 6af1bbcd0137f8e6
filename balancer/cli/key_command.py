"""The command ``key``: print a new secret for a key file."""

import os
import stat
import sys
from contextlib import suppress

from balancer.cli.arguments import OK, parse_command
from balancer.protocol.net.keys.key_file import KEY_COMMAND, format_line
lazy from balancer.protocol.net.keys.curve import new_secret


def print_key(argv: list[str]) -> int:
    """Print a new secret key for a key file. If stdout is redirected to a file, first make that
    file readable only by its owner."""
    parse_command(argv, "key")
    # Some file systems have no permissions. If the file stays readable by others, the program that
    # later reads the key reports that.
    with suppress(OSError):
        if stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
    print(format_line(new_secret()), end="", flush=True)
    if sys.stdout.isatty():
        print(f"To create a key file: {KEY_COMMAND}", file=sys.stderr)
    return OK
